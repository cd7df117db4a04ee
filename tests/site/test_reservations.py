"""The bank holds the outcomes of all reserved ids until the site has stored them."""

from functools import partial

from bankweb.ledger import gateway
from consensus.client import BankClient
from consensus.protocol.topology_file import generate


async def test_ids_that_do_not_fit_their_session_are_held_in_the_next(monkeypatch):
    client = BankClient(generate(1, 3, 10, 10), "")
    monkeypatch.setattr(client, "start", partial(client.start, clusters=[]))  # it connects to no node
    monkeypatch.setattr(gateway, "client_factory", lambda: client)
    monkeypatch.setattr("consensus.client.session.SPAN_MAX", 8)
    site = gateway.Gateway()
    await site.reserve(4)
    second = await site.reserve(6)
    for tx_id in second.tx_ids:
        client.drop_tx_id(tx_id)  # as its answer does
    assert all(client.dispatcher.session(tx.session).settled_below < tx.number for tx in second.tx_ids)
    await site.close()
