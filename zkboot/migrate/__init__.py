"""This package migrates an ensemble that runs without zkboot: `zkboot import` takes its data, and `zkboot adopt` its servers."""
