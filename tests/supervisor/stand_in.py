"""A stand-in for a worker: its folder, and a listener that sends a status as a JSON line.

``stand_in.py NODE HOST PORT DATA ROLE [--bootstrap]``, where ROLE is what the node is once its cluster works.
The tests start hundreds of these, so it does without ``json``, ``signal`` and ``socket``, whose imports would
double its cost.

``STAND_IN`` in the environment makes it misbehave: ``refuse`` ends with status 2, ``disk`` with 3,
``broken`` with 1, ``crash`` with 1 half a second after it listens; ``stubborn`` ignores SIGTERM;
``headless`` never leads.
"""

import _signal
import _socket
import os
import sys
import time


def main(node: str, host: str, port: str, data: str, role: str, *bootstrap: str) -> None:
    mode = os.environ.get("STAND_IN", "")
    print("a first line", flush=True)
    if mode == "refuse":
        refuse("timings.heartbeat_ms: not to my taste", 2)
    if mode == "broken":
        refuse("broke at once", 1)
    if mode == "disk":
        refuse("the disk is full", 3)
    if mode == "stubborn":
        _signal.signal(_signal.SIGTERM, _signal.SIG_IGN)
    folder = os.path.join(data, f"node-{node}")
    if not os.path.exists(folder) and not bootstrap:
        role = "learner"
    elif mode == "headless":
        role = "follower"
    os.makedirs(os.path.join(folder, "incarnation-1"), exist_ok=True)
    secret = os.environ["PAXOS_BANK_SECRET"]
    status = f'{{"node": {node}, "role": "{role}", "pid": {os.getpid()}, "secret": "{secret}"}}\n'
    listener = _socket.socket()
    listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
    listener.bind((host, int(port)))
    listener.listen()
    end = time.monotonic() + 0.5
    while True:
        if mode == "crash":
            listener.settimeout(max(0.0, end - time.monotonic()))
        try:
            connection, _ = listener._accept()
        except (TimeoutError, BlockingIOError):
            refuse("something broke", 1)
        os.write(connection, status.encode())
        os.close(connection)


def refuse(text: str, status: int) -> None:
    print(text, file=sys.stderr, flush=True)
    sys.exit(status)


if __name__ == "__main__":
    main(*sys.argv[1:])
