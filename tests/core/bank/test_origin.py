"""What a state knows of the incarnations that it was restored from."""

import pytest

from consensus.core.bank.origin import ANCESTORS_MAX, Ancestor, Origin


def test_a_payment_of_a_forgotten_ancestor_is_never_called_undone():
    origin = Origin(complete=True)
    for incarnation in range(1, ANCESTORS_MAX + 1):
        origin = origin.restored_from(Ancestor(incarnation, 5))
    assert origin.holds("tx", 1, 5) and origin.may_inherit(1) and not origin.may_inherit(99)
    for earlier in (origin, Origin(complete=False)):
        later = earlier.restored_from(Ancestor(99, 5))
        assert later.holds("tx", 1, 5) is None and later.may_inherit(1)


def test_an_unknown_identity_neither_proves_nor_rules_out_a_descent():
    origin = Origin(True, (Ancestor(3, 5), Ancestor(2, 5, bank="ours"), Ancestor(1, 5, bank="theirs")))
    assert origin.of_bank("") == origin and origin.of_bank("ours").ancestors == origin.ancestors[:2]
    assert (
        origin.descends_from("ours") and not origin.descends_from("") and not origin.descends_from("another")
    )


def test_a_stored_origin_tells_what_is_inherited_unless_it_is_damaged():
    data = Origin(True, (Ancestor(1, 5, ("open",)),)).encode()
    cases = {("tx", 1, 5): True, ("tx", 1, 6): False, ("open", 1, 6): None, ("tx", 2, 1): False}
    assert {case: Origin.decode(data).holds(*case) for case in cases} == cases
    for damaged in (data.replace(b"open", b"oven"), 7):
        with pytest.raises(ValueError, match="checksum"):
            Origin.decode(damaged)
