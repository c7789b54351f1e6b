"""Upgrades from a released version, on booted instances."""
