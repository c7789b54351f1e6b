"""These tests build another image first, which is not possible beside the region that tests/full keeps open."""

from tests.full.conftest import golden

__all__ = ["golden"]
