"""A cluster lists the highest number that it knows of each session in which a site pays under keys."""

from contextlib import nullcontext
from types import SimpleNamespace

from consensus.client.keyed_sessions import ask_leader
from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.node import keyed_sessions
from consensus.node.operator import REPLY_BYTES_MAX
from consensus.protocol import codec
from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.messages.control import CommandReply
from consensus.protocol.messages.txn import MOVED
from consensus.protocol.types import KEPT_PREFIX, KEYED_MARK, NOTED_MARK, Ballot, TxId


def state_with(*ids, settled_below=0):
    state = BankState(10)
    state.sessions = {id: Session(id, settled_below) for id in ids}
    return state


def test_settled_decided_and_prepared_numbers_count_but_only_of_marked_sessions():
    ids = [(KEYED_MARK + bytes([n])).ljust(16) for n in range(4)] + [(KEPT_PREFIX + KEYED_MARK).ljust(16)]
    others = [prefix.ljust(16) for prefix in (b"", KEPT_PREFIX, NOTED_MARK)]
    state = state_with(*ids, *others)
    state.sessions[ids[0]].settled_below = 8
    state.sessions[ids[1]].outcomes = dict.fromkeys((5, 3), Outcome(Status.COMMITTED, 1, 0, Ballot(1, 1), ()))
    state.cross.prepared = dict.fromkeys((TxId(ids[2], 4), TxId(others[0], 9)))
    state.cross.in_convoy.add((ids[3], 2))
    expected = {id.hex(): number for id, number in zip(ids, (7, 5, 4, 2, 0), strict=True)}
    assert keyed_sessions.page(state, b"")["numbers"] == expected


def test_what_a_resolve_has_logged_does_not_count():
    """A backup under load has ids beyond its highest numbers, which the site resolves after the restore."""
    state = state_with(id := KEYED_MARK.ljust(16), settled_below=3)
    for number, status in ((4, Status.COMMITTED), (6, Status.COORDINATOR_TIMEOUT), (8, MOVED)):
        state.sessions[id].outcomes[number] = Outcome(status, 1, 0, Ballot(1, 1), (), payer=1)
    assert keyed_sessions.page(state, b"")["numbers"] == {id.hex(): 4}


async def test_the_leaders_long_list_comes_in_pages_that_fit_a_frame():
    ids = [KEYED_MARK + n.to_bytes(11) for n in range(keyed_sessions.PAGE_MAX + 1)]
    state = state_with(*reversed(ids), settled_below=10**18)

    class Node(SimpleNamespace):
        bank, answered_in, failure = "b", 1, "refused"

        async def __aenter__(self):
            return self

        async def __aexit__(self, *_):
            pass

        async def answers(self, _):
            return self.id != 1

        async def call(self, _, after):
            page = {"leads": self.id == 3, **keyed_sessions.page(state, bytes.fromhex(after))}
            assert len(codec.encode(CommandReply(1, True, page))) < REPLY_BYTES_MAX
            return page

    assert await ask_leader((1, 2), lambda id: Node(id=id)) is None
    answer = await ask_leader((1, 2, 3), lambda id: Node(id=id))
    assert answer.numbers == {id.hex(): 10**18 - 1 for id in ids}


async def test_the_leader_is_heard_although_every_connection_is_slow():
    class SlowNode(nullcontext):
        bank, answered_in, failure = "b", 1, ""

        def __init__(self, id):
            super().__init__(self)
            self.id = id

        async def answers(self, _):
            return False

        async def call(self, _, after):
            return {"leads": self.id == 2, "numbers": {"aa": self.id}, "next": None, "epoch": 0}

    assert (await ask_leader((1, 2, 3), SlowNode)).numbers == {"aa": 2}
