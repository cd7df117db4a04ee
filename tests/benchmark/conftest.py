"""Fixtures from other folders."""

from tests.supervisor.conftest import small_journals

__all__ = ["small_journals"]
