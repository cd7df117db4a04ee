"""A resolve whose session the bank has lost, and whose payer has moved since."""

from unittest.mock import Mock

from consensus.client.delivery.resolves import PendingResolve, Resolves
from consensus.protocol import codec
from consensus.protocol.messages.client import Open, Opened, Refusal, Refused
from consensus.protocol.types import TxId

SESSION = bytes(16)


def test_a_resolve_opens_its_session_once_in_each_cluster_that_it_asks():
    host = Mock(now=lambda: 0.0, session=lambda _: None, owner_of=lambda _: 1)
    outage = Mock(no_majority_message=lambda _: "")
    channels = {each: Mock(outage=outage, next_serial=lambda: 1) for each in (1, 2)}
    resolves, results, opener = Resolves(host, channels), [], Open(SESSION, in_doubt=True)
    resolves.submit(
        PendingResolve(TxId(SESSION, 0), (1,), (), [results.append], 0, 9, payer=3, opener=opener)
    )

    def refuse(reason):
        resolves.on_refused(Refused(session=SESSION, numbers=[0], reason=reason))
        resolves.send_due()

    def lose_and_open(cluster):
        refuse(Refusal.SESSION_EXPIRED)
        channels[cluster].leader_link.send.assert_called_with(codec.encode(opener))
        resolves.on_opened(Mock(Opened, session=SESSION, cluster=cluster, settled_below=0))

    resolves.send_due()
    lose_and_open(1)
    host.owner_of = lambda _: 2
    refuse(Refusal.WRONG_OWNER)
    lose_and_open(2)
    assert results == []
    refuse(Refusal.SESSION_EXPIRED)
    assert [result.reason for result in results] == ["session_expired"]
