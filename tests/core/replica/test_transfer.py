"""State transfer, in which a *receiver* fetches a snapshot of a *source* node's state in chunks.

The tests deliver each message by hand, so that they can lose, repeat or damage it. The source holds a
*capture* (a snapshot at one slot) for each transfer. ``StateRequest(0, 0)`` asks for the first chunk of the
current state. A chunk with slot 0 is a refusal.
"""

from weakref import WeakSet

import pytest

from consensus.core.bank import accounts
from consensus.core.bank.machine import Machine
from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.replica import transfer as transfer_module
from consensus.core.replica.transfer import OUTGOING_TRANSFERS_MAX, SEND_IDLE_US, Transfer
from consensus.core.step_io import Outputs
from consensus.protocol.messages.entries import Batch, Item, OpenSession, Transact
from consensus.protocol.messages.paxos import StateChunk, StateRequest
from consensus.protocol.types import Ballot, NodeId
from consensus.simulation.config import topology_of

TOPOLOGY = topology_of(nodes=5, accounts=400, balance=100)
ALICE = b"a" * 16


@pytest.fixture
def copies(monkeypatch: pytest.MonkeyPatch) -> WeakSet:
    """The copies of the accounts that captures still keep in memory."""
    alive = WeakSet()

    class WatchedCopy(accounts._Copy):
        def __init__(self, original: accounts.Accounts) -> None:
            super().__init__(original)
            alive.add(self)

    monkeypatch.setattr(accounts, "_Copy", WatchedCopy)
    return alive


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer_module, "CHUNK_STREAM_BYTES", 400)
    monkeypatch.setattr(transfer_module, "BLOCK_ROWS", 37)


class Endpoint:
    """One node's side of state transfers, as the source or as the receiver."""

    def __init__(self, node: NodeId) -> None:
        self.ctx = Context(node, TOPOLOGY, seed=node)
        self.ctx.now_us = 1_000_000
        self.transfer = Transfer(self.ctx)
        self.event_texts: list[str] = []

    def take_sent(self) -> list[tuple[tuple[NodeId, ...], StateRequest | StateChunk]]:
        """Remove and return the sent messages as (recipients, message). Also collects ``event_texts``."""
        sends = self.ctx.out.sends
        self.event_texts += [event.fields["text"] for event in self.ctx.out.events]
        self.ctx.out = Outputs()
        return [
            (send.to, send.message) for send in sends if isinstance(send.message, StateRequest | StateChunk)
        ]

    def serve_chunk(self, sender: NodeId, request: StateRequest, state: BankState) -> StateChunk:
        """Deliver a request from ``sender``, and return the chunk that answers it."""
        self.transfer.on_request(sender, request, state)
        ((to, message),) = self.take_sent()
        assert to == (sender,) and isinstance(message, StateChunk)
        return message

    def take_request(self) -> StateRequest:
        """Remove and return the only sent message, which must be a request."""
        ((_, message),) = self.take_sent()
        assert isinstance(message, StateRequest)
        return message


class ChangingBank:
    """The source's bank state. Each call of :meth:`pay` advances it by one slot."""

    def __init__(self) -> None:
        self.machine = Machine(BankState.genesis(400, 1, 400, 100), 1)
        self.tx_number = 0
        self.apply(OpenSession(ALICE))

    @property
    def state(self) -> BankState:
        return self.machine.state

    def apply(self, *entries: OpenSession | Transact) -> None:
        self.machine.apply(self.state.slot + 1, Batch(Ballot(1, 1), 0, list(entries)))

    def pay(self) -> None:
        legs = (1 + self.tx_number % 400, -1, 1 + (self.tx_number + 200) % 400, 1)
        self.apply(Transact(ALICE, 0, [Item(self.tx_number, legs)]))
        self.tx_number += 7


def finish_transfer(source: Endpoint, receiver: Endpoint, bank: ChangingBank) -> BankState:
    """Relay requests and chunks until the receiver has the whole state. The source's state keeps changing."""
    for _ in range(1_000):
        state = receiver.transfer.on_chunk(
            source.ctx.me, source.serve_chunk(receiver.ctx.me, receiver.take_request(), bank.state)
        )
        if state is not None:
            return state
        bank.pay()
    raise AssertionError("the transfer does not end")


def begin_transfer() -> tuple[Endpoint, Endpoint, ChangingBank]:
    """Node 2 asks node 1 for its state."""
    source, receiver, bank = Endpoint(1), Endpoint(2), ChangingBank()
    receiver.transfer.begin(1)
    return source, receiver, bank


def test_receiver_gets_the_state_as_of_its_first_request(copies: WeakSet) -> None:
    source, receiver, bank = begin_transfer()
    slot, digest = bank.state.slot, bank.state.digest()
    assert receiver.transfer.active
    state = finish_transfer(source, receiver, bank)
    assert (state.slot, state.digest()) == (slot, digest) and bank.state.slot > slot + 10
    assert not receiver.transfer.active and receiver.take_sent() == []
    assert not copies, "the source has released its capture"


def test_lost_chunk_is_resent_unchanged() -> None:
    source, receiver, bank = begin_transfer()
    for _ in range(3):
        receiver.transfer.on_chunk(1, source.serve_chunk(2, receiver.take_request(), bank.state))
    request = receiver.take_request()
    lost_chunk = source.serve_chunk(2, request, bank.state)
    bank.pay()
    receiver.ctx.now_us = receiver.transfer.retry_us
    receiver.transfer.on_timer()
    assert receiver.take_request() == request
    assert source.serve_chunk(2, request, bank.state) == lost_chunk
    receiver.transfer.on_chunk(1, lost_chunk)
    digest = bank.state.digest()
    assert finish_transfer(source, receiver, bank).digest() != digest


def test_duplicate_out_of_order_and_wrong_sender_chunks_are_ignored() -> None:
    source, receiver, bank = begin_transfer()
    first_chunk = source.serve_chunk(2, receiver.take_request(), bank.state)
    assert receiver.transfer.on_chunk(3, first_chunk) is None and receiver.take_sent() == []
    receiver.transfer.on_chunk(1, first_chunk)
    second_request = receiver.take_request()
    assert receiver.transfer.on_chunk(1, first_chunk) is None and receiver.take_sent() == []
    receiver.transfer.on_chunk(1, StateChunk(first_chunk.slot, index=5, last=True, rows=b""))
    assert receiver.take_sent() == []
    receiver.transfer.on_chunk(1, source.serve_chunk(2, second_request, bank.state))
    assert finish_transfer(source, receiver, bank).slot == first_chunk.slot


def test_chunk_is_ignored_when_no_transfer_is_active() -> None:
    source, _, bank = begin_transfer()
    receiver = Endpoint(2)
    chunk = source.serve_chunk(2, StateRequest(0, 0), bank.state)
    assert receiver.transfer.on_chunk(1, chunk) is None and receiver.take_sent() == []
    receiver.transfer.begin(1)
    receiver.transfer.stop()
    assert receiver.transfer.on_chunk(1, chunk) is None and not receiver.transfer.active


def test_receiver_starts_over_when_the_source_has_restarted() -> None:
    source, receiver, bank = begin_transfer()
    for _ in range(3):
        receiver.transfer.on_chunk(1, source.serve_chunk(2, receiver.take_request(), bank.state))
        bank.pay()
    restarted_source = Endpoint(1)
    refusal = restarted_source.serve_chunk(2, receiver.take_request(), bank.state)
    assert refusal.slot == 0
    receiver.transfer.on_chunk(1, refusal)
    slot = bank.state.slot
    assert finish_transfer(restarted_source, receiver, bank).slot == slot


def test_new_initial_request_replaces_the_capture(copies: WeakSet) -> None:
    source, _, bank = begin_transfer()
    first_chunk = source.serve_chunk(2, StateRequest(0, 0), bank.state)
    bank.pay()
    fresh_chunk = source.serve_chunk(2, StateRequest(0, 0), bank.state)
    assert fresh_chunk.slot == first_chunk.slot + 1 and len(copies) == 1
    assert source.serve_chunk(2, StateRequest(first_chunk.slot, 1), bank.state).slot == 0, (
        "the old capture is gone"
    )
    assert source.serve_chunk(2, StateRequest(fresh_chunk.slot, 9), bank.state).slot == 0, (
        "the index is out of order"
    )


def test_a_large_state_is_not_captured_again_for_a_receiver_that_gave_up_waiting() -> None:
    source, receiver, bank = begin_transfer()
    bank.machine = Machine(BankState.genesis(20_001, 1, 20_001, 100), 1)
    bank.apply(OpenSession(ALICE))
    too_late = source.serve_chunk(2, receiver.take_request(), bank.state)
    bank.pay()
    assert source.serve_chunk(2, StateRequest(0, 0), bank.state) == too_late, "it is captured again"
    assert source.serve_chunk(2, StateRequest(too_late.slot, 1), bank.state).slot == too_late.slot
    assert source.serve_chunk(2, StateRequest(0, 0), bank.state).slot == bank.state.slot


@pytest.mark.parametrize("damaged_index", [0, 3])
@pytest.mark.parametrize("flips_bit", [True, False], ids=["flipped", "shortened"])
def test_damaged_state_is_rejected_and_requested_again(damaged_index: int, flips_bit: bool) -> None:
    source, receiver, bank = begin_transfer()
    is_damaged = False
    for _ in range(200):
        chunk = source.serve_chunk(2, receiver.take_request(), bank.state)
        if chunk.index == damaged_index and not is_damaged:
            is_damaged = True
            rows = chunk.rows  # flip one bit, or cut off the last byte
            rows = rows[:40] + bytes([rows[40] ^ 1]) + rows[41:] if flips_bit else rows[:-1]
            chunk = StateChunk(chunk.slot, chunk.index, chunk.last, rows)
        state = receiver.transfer.on_chunk(1, chunk)
        if state is not None:
            break
    assert state is not None and state.digest() == bank.state.digest()
    receiver.take_sent()
    assert len(receiver.event_texts) == 1 and "damaged" in receiver.event_texts[0], "the damage is reported"


def test_stream_that_ends_inside_a_block_of_rows_is_rejected() -> None:
    source, receiver, bank = begin_transfer()
    chunk = source.serve_chunk(2, receiver.take_request(), bank.state)
    receiver.transfer.on_chunk(1, StateChunk(chunk.slot, index=0, last=True, rows=chunk.rows))
    assert receiver.take_request() == StateRequest(0, 0) and receiver.transfer.active


def test_receiver_tries_each_peer_in_turn_while_none_answers() -> None:
    receiver = Endpoint(2)
    receiver.transfer.begin(1)
    recipients: list[tuple[NodeId, ...]] = [to for to, _ in receiver.take_sent()]
    for _ in range(5):
        receiver.ctx.now_us = receiver.transfer.retry_us
        receiver.transfer.on_timer()
        recipients += [to for to, _ in receiver.take_sent()]
    assert recipients == [(1,), (3,), (4,), (5,), (1,), (3,)]


def test_receiver_switches_to_another_source_if_the_first_dies_midway() -> None:
    source, receiver, bank = begin_transfer()
    for _ in range(3):
        receiver.transfer.on_chunk(1, source.serve_chunk(2, receiver.take_request(), bank.state))
    receiver.take_sent()
    requests: list[tuple[tuple[NodeId, ...], StateRequest | StateChunk]] = []
    # Let the retry timer fire until a request goes to a node other than node 1.
    while len(requests) < 50 and (not requests or requests[-1][0] == (1,)):
        receiver.ctx.now_us = receiver.transfer.retry_us
        receiver.transfer.on_timer()
        requests += receiver.take_sent()
    assert requests[-1] == ((3,), StateRequest(0, 0)), "the transfer restarts with another source"
    assert len(requests) > 2, "the first source is retried before the switch"
    other_source = Endpoint(3)
    state = receiver.transfer.on_chunk(3, other_source.serve_chunk(2, StateRequest(0, 0), bank.state))
    assert state is None
    assert finish_transfer(other_source, receiver, bank).slot <= bank.state.slot


def test_source_limits_concurrent_transfers_and_drops_idle_ones(copies: WeakSet) -> None:
    source, _, bank = begin_transfer()
    for node in range(2, 2 + OUTGOING_TRANSFERS_MAX):
        source.serve_chunk(node, StateRequest(0, 0), bank.state)
    source.transfer.on_request(5, StateRequest(0, 0), bank.state)
    assert source.take_sent() == [] and len(copies) == OUTGOING_TRANSFERS_MAX
    source.ctx.now_us += SEND_IDLE_US
    assert source.serve_chunk(3, StateRequest(bank.state.slot, 1), bank.state).slot == bank.state.slot
    source.ctx.now_us += 1
    assert source.serve_chunk(5, StateRequest(0, 0), bank.state).slot == bank.state.slot
    assert len(copies) == OUTGOING_TRANSFERS_MAX, "node 2 was idle for too long, node 3 was not"
    assert source.serve_chunk(2, StateRequest(bank.state.slot, 1), bank.state).slot == 0


@pytest.mark.parametrize("bad_slot", [0, 6])
def test_refusal_or_chunk_of_another_state_restarts_the_transfer_at_once_only_the_first_time(bad_slot):
    receiver = Endpoint(2)
    receiver.transfer.begin(1)
    for source, next_source in [(1, 3), (3, 4)]:
        for restarts in (True, False):
            receiver.transfer.on_chunk(source, StateChunk(5, 0, False, b"x"))
            receiver.take_sent()
            receiver.transfer.on_chunk(source, StateChunk(bad_slot, 1, False, b""))
            assert receiver.take_sent() == [((source,), StateRequest(0, 0))] * restarts
            assert receiver.transfer.retry_us > receiver.ctx.now_us
        receiver.transfer.on_timer()
        assert receiver.take_sent() == [((next_source,), StateRequest(0, 0))]


@pytest.mark.parametrize("round_trip_ms", [120, 450, 2_000])
def test_a_receiver_behind_a_slow_link_gets_the_state(round_trip_ms: int) -> None:
    receiver, bank = Endpoint(2), ChangingBank()
    sources = {node: Endpoint(node) for node in receiver.ctx.others}
    under_way: list[tuple[int, NodeId, StateChunk]] = []
    receiver.transfer.begin(1)
    for _ in range(300):
        for (node,), request in receiver.take_sent():
            bank.pay()
            chunk = sources[node].serve_chunk(2, request, bank.state)
            under_way.append((receiver.ctx.now_us + 1_000 * round_trip_ms, node, chunk))
        if under_way and under_way[0][0] < receiver.transfer.retry_us:
            receiver.ctx.now_us, node, chunk = under_way.pop(0)
            receiver.transfer.on_chunk(node, chunk)
        elif receiver.transfer.active:
            receiver.ctx.now_us = receiver.transfer.retry_us
            receiver.transfer.on_timer()
    assert not receiver.transfer.active, "every answer comes too late"
