"""The account versions that a client remembers for read-your-writes reads."""

import pytest

from consensus.client import seen_versions as seen_module
from consensus.client.seen_versions import SeenVersions


def test_highest_version_of_each_account_is_kept() -> None:
    seen_versions = SeenVersions()
    seen_versions.note({"7": {"version": 3, "balance": 1}, 8: {"version": 1, "balance": 2}})
    seen_versions.note_versions([(7, 2), (8, 4)])  # (account, version)
    assert seen_versions.versions([8, 7, 9]) == (4, 3, 0)
    seen_versions.clear()
    assert seen_versions.versions([7]) == (0,)


def test_least_recently_seen_account_is_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(seen_module, "SEEN_MAX", 2)
    seen_versions = SeenVersions()
    seen_versions.note_versions([(1, 1), (2, 1), (1, 5), (3, 1)])
    assert seen_versions.versions([1, 2, 3]) == (5, 0, 1)
