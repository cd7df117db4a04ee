"""What real nodes tell a mover, and their watchers, about large batches."""

from types import SimpleNamespace

import msgspec

from consensus.client.bank import BankClient
from consensus.node.access_stats import BUSY_REQUESTS
from consensus.node.telemetry import Watcher
from consensus.protocol import codec
from consensus.protocol.messages.control import Telemetry
from consensus.protocol.topology import Limits
from tests.node import cluster
from tests.process.small_bank import small_topology


async def test_a_leader_tells_its_room_and_is_quiet_beside_a_few_transfers(tmp_path):
    limits = Limits(batch_bytes=2_048, segment_bytes=1 << 16)
    bank = cluster.Bank(msgspec.structs.replace(small_topology(1, 1, 30, 100), limits=limits), tmp_path)
    bank.start()
    try:
        leader = await bank.leader()
        async with BankClient(bank.topology, cluster.SECRET) as client:
            await client.transfer(1, 2, 1)
            answer = await bank.call(leader, "move_room")
            assert answer == {"cluster": 1, "leads": True, "accounts": 22, "quiet_ms": None}
            await client.transfer_many(*([column] * BUSY_REQUESTS for column in (1, 2, 1)))
            assert (await bank.call(leader, "move_room"))["quiet_ms"] is not None
    finally:
        await bank.close()


def test_the_events_of_many_large_batches_arrive_in_frames_that_fit():
    frames, accounts = [], list(range(100_000, 100_512))
    events = [{"k": "mig.start", "batch": number, "accounts": accounts} for number in range(200)]
    Watcher(SimpleNamespace(send=frames.append), hz=1, level=0).send({}, events, dropped=3)
    assert max(map(len, frames)) <= codec.FRAME_BYTES_MAX
    messages = [msgspec.msgpack.decode(frame, type=Telemetry) for frame in frames]
    assert [event for message in messages for event in message.events] == events
    assert [(message.seq, message.dropped) for message in messages] == [(1, 3), (2, 0)]
