"""Mutation test: a leader must not roll back a batch of migrating accounts that is unknown to it.

The deposed-leader test in ``test_migration.py`` has to fail when this rule is removed.
"""

import pytest

from tests.mutations.migration import unknown_batches_are_rolled_back
from tests.simulation import test_migration

pytestmark = pytest.mark.long


def test_rollback_of_unknown_batches_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    deposed_leader_test = test_migration.test_a_deposed_leader_gives_up_no_batch_it_has_not_heard_of
    deposed_leader_test()
    unknown_batches_are_rolled_back(monkeypatch)
    with pytest.raises(AssertionError):
        deposed_leader_test()
