#!/usr/bin/env python3
"""A Maelstrom node for every workload, correct unless a mistake is named: ``node.py WORKLOAD [MISTAKE]``.

A handler returns the fields of its answer. One that needs other messages is a generator: it yields a request,
``(destination, body)``, and is resumed with the reply.
"""

import itertools
import json
import os
import select
import sys
import time
from collections import defaultdict
from types import GeneratorType

WORKLOAD, MISTAKE = sys.argv[1], (sys.argv[2:] or [""])[0]


class Node:
    def __init__(self):
        self.id, self.peers = "", []
        self.msg_ids = itertools.count(1)
        self.waiting = {}  # by msg_id: the handler to resume, and the message that it serves
        self.unconfirmed = defaultdict(dict)  # by peer and number: what `spread` has yet to deliver

    def send(self, dest, body):
        sys.stdout.write(json.dumps({"src": self.id, "dest": dest, "body": body}) + "\n")

    def receive(self, message):
        body = message["body"]
        if "in_reply_to" in body:
            self.resume(*self.waiting.pop(body.pop("in_reply_to")), body)
        elif isinstance(answer := getattr(self, f"on_{body['type']}")(body), GeneratorType):
            self.resume(answer, message, None)
        else:
            self.answer(message, answer)

    def resume(self, handler, message, reply):
        try:
            dest, body = handler.send(reply)
        except StopIteration as end:
            self.answer(message, end.value)
        else:
            msg_id = next(self.msg_ids)
            self.waiting[msg_id] = handler, message
            self.send(dest, {**body, "msg_id": msg_id})

    def answer(self, message, fields):
        body = message["body"]
        if "msg_id" in body:
            reply = {"type": f"{body['type']}_ok", **(fields or {}), "in_reply_to": body["msg_id"]}
            self.send(message["src"], reply)

    def on_init(self, body):
        self.id = body["node_id"]
        self.peers = [node for node in body["node_ids"] if node != self.id]

    def on_ping(self, body):
        pass

    def update(self, store, key, change, default):
        """Replace a value in a store by ``change(value)``, and return the new value."""
        while True:
            old = (yield store, {"type": "read", "key": key}).get("value", default)
            new = change(old)
            request = {"type": "cas", "key": key, "from": old, "to": new, "create_if_not_exists": True}
            if MISTAKE == "no-cas":  # overwrites what others wrote since the read
                request = {"type": "write", "key": key, "value": new}
            if (yield store, request)["type"] != "error":
                return new

    def spread(self, item):
        """Have every peer `learn` the item: it goes out at each tick until the peer confirms it."""
        number = next(self.msg_ids)
        for peer in self.peers:
            self.unconfirmed[peer][number] = item

    def tick(self):
        for peer, items in self.unconfirmed.items():
            if items and MISTAKE != "silent":
                batch = list(itertools.islice(items.items(), 500))
                self.send(peer, {"type": "gossip", "from": self.id, "items": batch})
            if MISTAKE == "no-retry":
                items.clear()

    def on_gossip(self, body):
        for _, item in body["items"]:
            self.learn(item)
        numbers = [number for number, _ in body["items"]]
        self.send(body["from"], {"type": "confirm", "from": self.id, "numbers": numbers})

    def on_confirm(self, body):
        for number in body["numbers"]:
            self.unconfirmed[body["from"]].pop(number, None)

    def run(self):
        unread, next_tick = b"", 0.0
        while True:
            if select.select([0], [], [], max(0, next_tick - time.monotonic()))[0]:
                chunk = os.read(0, 1 << 16)
                if not chunk:
                    return
                *lines, unread = (unread + chunk).split(b"\n")
                for line in lines:
                    self.receive(json.loads(line))
            if time.monotonic() >= next_tick:
                self.tick()
                next_tick = time.monotonic() + (0.05 if len(self.peers) < 5 else 0.45)
            sys.stdout.flush()


class Simple(Node):
    def on_echo(self, body):
        return {"echo": "Please echo 35" if MISTAKE == "constant" else body["echo"]}

    def on_generate(self, body):
        return {"id": next(self.msg_ids) if MISTAKE == "counter" else os.urandom(16).hex()}


class Set(Node):
    def __init__(self):
        super().__init__()
        self.values = set()

    def on_topology(self, body):
        if MISTAKE == "one-hop":  # tells its neighbours only, and they pass nothing on
            self.peers = body["topology"][self.id]

    def learn(self, value):
        if MISTAKE == "latest-only":
            self.values.clear()
        self.values.add(value)

    def on_broadcast(self, body):
        value = body.get("message", body.get("element"))
        self.learn(value)
        self.spread(value)

    on_add = on_broadcast

    def on_read(self, body):
        return {"messages" if WORKLOAD == "broadcast" else "value": sorted(self.values) or None}


class Counter(Node):
    def on_add(self, body):
        if body["delta"]:
            yield from self.update("seq-kv", "sum", lambda total: total + body["delta"], 0)

    def on_read(self, body):
        if MISTAKE != "stale":  # a write of something new moves this node to the store's latest version
            yield "seq-kv", {"type": "write", "key": self.id, "value": os.urandom(8).hex()}
        return {"value": (yield "seq-kv", {"type": "read", "key": "sum"}).get("value", 0)}


class KeyValue(Node):
    def on_read(self, body):
        return (yield "seq-kv" if MISTAKE == "stale" else "lin-kv", body)

    on_write = on_cas = on_read


class Kafka(Node):
    def name(self, key):
        return f"{self.id} {key}" if MISTAKE == "own-log" else key

    def on_send(self, body):
        log = yield from self.update("lin-kv", self.name(body["key"]), lambda log: [*log, body["msg"]], [])
        return {"offset": len(log) - 1}

    def on_poll(self, body):
        msgs = {}
        for key, offset in body["offsets"].items():
            log = (yield "lin-kv", {"type": "read", "key": self.name(key)}).get("value", [])
            msgs[key] = list(enumerate(log))[offset + (MISTAKE == "off-by-one") :]
        return {"msgs": msgs}

    def on_commit_offsets(self, body):
        for key, offset in body["offsets"].items():
            yield "lin-kv", {"type": "write", "key": f"committed {key}", "value": offset}

    def on_list_committed_offsets(self, body):
        offsets = {}
        for key in body["keys"]:
            reply = yield "lin-kv", {"type": "read", "key": f"committed {key}"}
            if "value" in reply:
                offsets[key] = reply["value"]
        return {"offsets": offsets}


class Lists(Node):
    def on_txn(self, body):
        steps = []

        def apply(old):
            lists = {key: list(values) for key, values in old.items()}
            steps.clear()
            for action, key, value in body["txn"]:
                if action == "append":
                    lists.setdefault(str(key), []).append(value)
                steps.append([action, key, value if action == "append" else list(lists.get(str(key), []))])
            return lists

        yield from self.update("lin-kv", "all", apply, {})
        return {"txn": steps}


class Registers(Node):
    """Totally available and read committed. Of two writes, the one with the later Lamport time wins."""

    def __init__(self):
        super().__init__()
        self.clock, self.versions = 0, {}

    def learn(self, item):
        stamp, writes = item
        self.clock = max(self.clock, stamp[0])
        for key, value in writes:
            if key not in self.versions or self.versions[key][0] <= stamp:
                self.versions[key] = stamp, value

    def commit(self, writes):
        item = [[self.clock + 1, self.id], list(writes.items())]
        self.learn(item)
        self.spread(item)

    def on_txn(self, body):
        steps, writes = [], {}
        for action, key, value in body["txn"]:
            if action == "w":
                writes[key] = value
            else:
                value = writes.get(key, self.versions.get(key, (None, 0 if MISTAKE == "zero" else None))[1])
            steps.append([action, key, value])
            if MISTAKE == "no-isolation" and writes:  # each write is visible while other transactions run
                self.commit(writes)
                writes = {}
                yield self.id, {"type": "ping"}
        if writes:
            self.commit(writes)
        for peer in self.peers if MISTAKE == "waits" else []:  # for a peer that a partition may hide
            yield peer, {"type": "ping"}
        return {"txn": steps}


NODES = {
    "echo": Simple,
    "unique-ids": Simple,
    "broadcast": Set,
    "g-set": Set,
    "g-counter": Counter,
    "pn-counter": Counter,
    "lin-kv": KeyValue,
    "kafka": Kafka,
    "txn-list-append": Lists,
    "txn-rw-register": Registers,
}
NODES[WORKLOAD]().run()
