"""Tests of the stream: what was written, and every moment of it."""
