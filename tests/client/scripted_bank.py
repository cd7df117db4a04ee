"""A client and fake nodes in virtual time, without sockets. An answer takes 1 ms."""

import asyncio
import functools
import inspect
from itertools import pairwise
from unittest.mock import patch

from consensus.client.bank import BankClient
from consensus.protocol import codec
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import Refused, Submit
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Welcome
from consensus.protocol.topology_file import generate
from tests.client.fake_node import SECRET, FakeNode
from tests.virtual.loop import Loop


class Connection:
    """Stands for ``Reconnecting`` and its wire."""

    def __init__(self, bank, target, secret, on_up, on_frame, on_down, *_, **__):
        self.bank, self.wire, self.on_frame = bank, self, on_frame
        self.node = bank.nodes[next(n.id for n in bank.topology.nodes.values() if n.port == target.port)]
        self.start, self.drop = lambda: on_up(self), lambda: on_down(self)
        self.mark_hello_accepted = self.move = lambda *_: None
        self.stop = lambda _: asyncio.sleep(0)
        bank.connections[self.node.id] = self

    def begin_incarnation(self, incarnation):
        self.incarnation = incarnation

    def send(self, encoded):
        (message,) = codec.decode_frame(codec.frame(0, [encoded], 1))[1]
        self.node.heard.append((self.bank.loop.now, message))
        if isinstance(message, Hello):
            self.bank.loop.call_later(0.001, self.welcome)
        elif not self.node.silent:
            answer = self.bank.answers.get(type(message), FakeNode.answer)
            if replies := answer(self.node, message):
                self.bank.loop.call_later(0.001, self.say, *replies)

    def say(self, *messages):
        self.on_frame(self.node.incarnation, list(messages))

    def welcome(self, **news):
        self.say(Welcome(PROTOCOL_VERSION, self.node.id, self.node.cluster, 1, **news))


class ScriptedBank:
    """Nodes 1, 4 and 7 lead clusters of 100 accounts. ``answers`` has scripts by the type of a request."""

    def __init__(self):
        self.loop, self.topology = Loop(), generate(3, 3, 300, 10)
        self.nodes = {
            n: FakeNode(n, c.id, c.first_leader, 3) for n, c in self.topology.cluster_by_node.items()
        }
        self.connections, self.answers = {}, {SubmitBulk: ignore}

    def heard(self, kind, node=1):
        return [message for _, message in self.nodes[node].heard if isinstance(message, kind)]

    def pauses_s(self, kind, node=1):
        times = [at_s for at_s, message in self.nodes[node].heard if isinstance(message, kind)]
        return [later - earlier for earlier, later in pairwise(times)]


def ignore(*_):
    return []


def refuse(reason, **fields):
    def answer(node, message):
        numbers = [message.number] if hasattr(message, "number") else getattr(message, "numbers", [])
        numbers = [item.number for item in message.items] if isinstance(message, Submit) else numbers
        return [Refused(message.session, numbers, reason, serial=getattr(message, "serial", 0), **fields)]

    return answer


def in_turn(*answers):
    """The last answer repeats."""
    remaining = iter(answers)
    return lambda node, message: next(remaining, answers[-1])(node, message)


def on_scripted_bank(main):
    """Make a test of a coroutine that takes the bank, a ready client, and then pytest's arguments."""

    async def connect_and_run(bank, arguments):
        async with BankClient(bank.topology, SECRET) as client:
            assert await client.ready()
            await main(bank, client, **arguments)

    @functools.wraps(main)
    def test(**arguments):
        bank = ScriptedBank()
        with (
            patch("time.monotonic", bank.loop.time),
            patch("consensus.client.connection.Reconnecting", functools.partial(Connection, bank)),
            patch("consensus.client.informant.Informant.claims", lambda *_: asyncio.sleep(0.001, ())),
        ):
            bank.loop.run(connect_and_run(bank, arguments), limit_s=60)

    test.__signature__ = inspect.Signature(list(inspect.signature(main).parameters.values())[2:])
    return test
