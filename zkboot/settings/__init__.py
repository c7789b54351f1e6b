"""The settings: all keys, reading the settings file, and checking it."""
