"""``Changes`` reports which keys of a table have changed. These keys suffice to keep a copy up to date."""

import random

import pytest

from consensus.core.bank.twophase_state import Changes


@pytest.mark.parametrize("seed", range(20))
def test_copy_updated_from_changed_keys_equals_the_table(seed: int) -> None:
    rng = random.Random(seed)
    table: dict[int, int] = {}
    copy: dict[int, int] = {}
    changes: Changes[int] = Changes()
    for step in range(600):
        key = rng.randrange(12)
        if key not in table:
            table[key] = step
            changes.put(key)
        elif rng.random() < 0.3:
            table[key] = step
            changes.update(key)
        else:
            del table[key]
            changes.drop(key)
        assert not changes.added & changes.changed
        if rng.random() < 0.1:
            for changed_key in changes.take():
                assert changed_key in table or changed_key in copy, "a short-lived row is not reported"
                if changed_key in table:
                    copy[changed_key] = table[changed_key]
                else:
                    del copy[changed_key]
            assert copy == table
            assert list(changes.take()) == []


def test_row_added_and_deleted_between_takes_is_not_reported() -> None:
    changes: Changes[str] = Changes()
    changes.put("a")
    changes.drop("a")
    assert list(changes.take()) == []
    changes.put("b")
    assert list(changes.take()) == ["b"]
    changes.drop("b")
    changes.put("b")
    assert list(changes.take()) == ["b"], "a row that was deleted and added again may have a new value"
