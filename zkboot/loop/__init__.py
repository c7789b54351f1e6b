"""The reconciliation loop: each cycle observes, decides and acts. The first boot, the timer and a reboot run the same code."""
