"""How the client turns a stored outcome into a result, in particular the result's list of clusters.

The second argument of ``from_outcome`` lists the clusters that the client expected to take part. The
outcome's ``parts`` has a log position for each actual participant other than the coordinator.
"""

from consensus.client.results import ABORTED, COMMITTED, from_outcome
from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.types import Ballot, TxId

TX_ID = TxId(b"0123456789abcdef", 7)
LEGS = (69, -3, 7039, 3)  # account 69 pays 3 to account 7039


def stored_outcome(status: int = 0, parts: tuple[int, ...] = ()) -> Outcome:
    return Outcome(status, slot=12, index=0, ballot=Ballot(2, 1), states=(), parts=parts)


def test_commit_lists_the_clusters_that_took_part() -> None:
    parts = (3, 40, 2, 7, 1)  # cluster, slot, index, ballot round, ballot node
    result = from_outcome(TX_ID, (1, 3), LEGS, stored_outcome(parts=parts), 0, 1.0)
    assert (result.outcome, result.clusters) == (COMMITTED, (1, 3))


def test_commit_lists_one_cluster_if_the_accounts_have_moved_together() -> None:
    assert from_outcome(TX_ID, (1, 3), LEGS, stored_outcome(), 0, 1.0).clusters == (1,)


def test_commit_lists_an_additional_cluster_if_an_account_has_moved_away() -> None:
    assert from_outcome(TX_ID, (1,), LEGS, stored_outcome(parts=(2, 40, 2, 7, 1)), 0, 1.0).clusters == (1, 2)


def test_abort_lists_the_clusters_that_the_client_expected() -> None:
    result = from_outcome(TX_ID, (1, 3), LEGS, stored_outcome(status=Status.COORDINATOR_TIMEOUT), 0, 1.0)
    assert (result.outcome, result.clusters) == (ABORTED, (1, 3))
