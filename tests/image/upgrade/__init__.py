"""Upgrades from a released version, on booted instances.

They build another image first, which is not possible beside the region that tests/image/full keeps open.
"""
