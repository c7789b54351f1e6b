"""Planned changes in the simulation, with the zones and the DNS records that it otherwise lacks."""
