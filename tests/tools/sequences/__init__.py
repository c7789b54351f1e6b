"""Sequences of events on real servers, each begun before the former has settled: `make sequences`."""
