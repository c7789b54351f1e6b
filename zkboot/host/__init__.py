"""Access to the machine that zkboot runs on: systemd, timers, clocks, the firewall and the disks."""
