"""Defines all settings, and reads and validates the settings file."""
