"""Fixtures from other folders."""

from tests.supervisor.small_journals import small_journals

__all__ = ["small_journals"]
