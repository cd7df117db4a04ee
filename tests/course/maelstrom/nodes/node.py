#!/usr/bin/env python3
"""A Maelstrom node that serves any workload: ``node.py WORKLOAD [MISTAKE]``.

For broadcast, sets and counters, the node periodically sends its values to all other nodes (gossip). For the
key-value and transaction workloads, it keeps the data in Maelstrom's ``lin-kv`` service.

With a MISTAKE, the node misbehaves on purpose. ``silent`` turns off gossip. In the workloads without gossip,
any MISTAKE makes the node give wrong answers.
"""

from __future__ import annotations

import json
import sys
import threading
import time

WORKLOAD, MISTAKE = sys.argv[1], (sys.argv[2:] or [""])[0]
GOSSIP_WORKLOADS = ("broadcast", "g-set", "g-counter", "pn-counter")
PRECONDITION_FAILED, TXN_CONFLICT = 22, 30  # Maelstrom's error codes
node_state = {"id": "", "node_ids": [], "counter": 0}
"""``counter`` supplies the numbers for requests to ``lin-kv`` and for generated ids."""
values: dict[str, object] = {}
"""For each node, the list of values that were added there.

In the ``lin-kv`` workload with a MISTAKE, this holds the value of each key instead.
"""
pending_by_msg_id: dict[int, tuple[dict, list]] = {}
"""For each unanswered request to ``lin-kv``: the client's message, and the transaction's steps if any."""
lock = threading.Lock()


def send(dest: str, **body: object) -> None:
    print(json.dumps({"src": node_state["id"], "dest": dest, "body": body}), flush=True)


def reply(message: dict, kind: str, **fields: object) -> None:
    send(message["src"], type=kind, in_reply_to=message["body"]["msg_id"], **fields)


def call_lin_kv(message: dict, steps: list, **body: object) -> None:
    """Send a request to ``lin-kv`` on behalf of a client's ``message``. See :func:`on_lin_kv_reply`."""
    node_state["counter"] += 1
    pending_by_msg_id[node_state["counter"]] = message, steps
    send("lin-kv", msg_id=node_state["counter"], **body)


def gossip() -> None:
    while True:
        time.sleep(0.05)
        with lock:
            should_gossip = WORKLOAD in GOSSIP_WORKLOADS and MISTAKE != "silent"
            for node_id in node_state["node_ids"]:
                if should_gossip and node_id != node_state["id"]:
                    send(node_id, type="gossip", values=values)


def merged_value() -> object:
    if WORKLOAD.endswith("counter"):
        return sum(sum(node_values) for node_values in values.values())
    return sorted({value for node_values in values.values() for value in node_values})


def handle(message: dict) -> None:
    body = message["body"]
    kind = body["type"]
    if kind == "init":
        node_state.update(id=body["node_id"], node_ids=body["node_ids"])
        threading.Thread(target=gossip, daemon=True).start()
        reply(message, "init_ok")
    elif kind == "topology":
        reply(message, "topology_ok")
    elif kind == "echo":
        reply(message, "echo_ok", echo="no" if MISTAKE else body["echo"])
    elif kind == "generate":
        node_state["counter"] += 1
        prefix = node_state["counter"] if MISTAKE else node_state["id"]  # only the node's id is unique
        reply(message, "generate_ok", id=[prefix, node_state["counter"]])
    elif kind in ("broadcast", "add"):
        value = next(body[name] for name in ("message", "element", "delta") if name in body)
        values.setdefault(node_state["id"], []).append(value)
        reply(message, f"{kind}_ok")
    elif kind == "gossip":
        for node_id, received_values in body["values"].items():
            values[node_id] = max(values.get(node_id, []), received_values, key=len)
    elif "in_reply_to" in body:
        on_lin_kv_reply(*pending_by_msg_id.pop(body["in_reply_to"]), body)
    elif kind == "txn":  # the whole database is one value in lin-kv, under the key "all"
        call_lin_kv(message, body["txn"], type="read", key="all")
    elif WORKLOAD == "lin-kv" and MISTAKE:  # the mistake: each node keeps a private copy of the keys
        if kind == "write":
            values[body["key"]] = body["value"]
        if kind == "cas":
            reply(message, "error", code=PRECONDITION_FAILED)
        else:
            reply(message, f"{kind}_ok", **({"value": values.get(body["key"])} if kind == "read" else {}))
    elif WORKLOAD == "lin-kv":
        call_lin_kv(message, [], **{name: value for name, value in body.items() if name != "msg_id"})
    else:
        reply(message, "read_ok", **{"messages" if WORKLOAD == "broadcast" else "value": merged_value()})


def on_lin_kv_reply(message: dict, steps: list, answer: dict) -> None:
    """Continue to serve a client's ``message``, now that ``lin-kv`` has sent ``answer``."""
    if not steps:  # not a transaction, so forward the answer
        answer.pop("in_reply_to")
        reply(message, answer.pop("type"), **answer)
    elif answer["type"] in ("write_ok", "cas_ok"):
        reply(message, "txn_ok", txn=steps)
    elif answer.get("code") == PRECONDITION_FAILED:
        reply(message, "error", code=TXN_CONFLICT)
    else:  # the database was read: run the transaction on a copy, and write the copy back
        old_database = answer.get("value") or {}
        new_database = {key: list(elements) for key, elements in old_database.items()}
        completed_steps = []
        for function, key, value in message["body"]["txn"]:
            if function == "append":
                new_database.setdefault(str(key), []).append(value)
            completed_steps.append(
                [function, key, value if function == "append" else list(new_database.get(str(key), []))]
            )
        if MISTAKE:  # a plain write overwrites whatever other transactions wrote since the read
            call_lin_kv(message, completed_steps, type="write", key="all", value=new_database)
        else:
            call_lin_kv(
                message,
                completed_steps,
                type="cas",
                key="all",
                to=new_database,
                create_if_not_exists=True,
                **{"from": old_database},
            )


for line in sys.stdin:
    with lock:
        handle(json.loads(line))
