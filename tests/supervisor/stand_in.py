"""A stand-in for a node's process. It creates the node's folder and sends a JSON status to whoever connects.

Usage: ``stand_in.py NODE HOST PORT DATA ROLE [--bootstrap]``. ROLE is the role to report in the status.

The environment variable ``STAND_IN`` selects a way to misbehave:

* ``broken``: exit immediately with status 1, as after an unexpected error.
* ``refuse``: exit immediately with status 2, as after a configuration error.
* ``disk``: exit immediately with status 3, as after a disk failure.
* ``crash``: listen for half a second, and then exit with status 1.
* ``stubborn``: ignore SIGTERM.
* ``headless``: never report the role of leader.

The tests start hundreds of stand-ins. This program therefore does not import ``json``, ``signal`` or
``socket``, which would double the cost of starting it.
"""

import _signal
import _socket
import os
import sys
import time


def main(node: str, host: str, port: str, data_dir: str, role: str, *bootstrap_flag: str) -> None:
    mode = os.environ.get("STAND_IN", "")
    print("a first line", flush=True)
    if mode == "refuse":
        exit_with_error("timings.heartbeat_ms: not to my taste", 2)
    if mode == "broken":
        exit_with_error("broke at once", 1)
    if mode == "disk":
        exit_with_error("the disk is full", 3)
    if mode == "stubborn":
        _signal.signal(_signal.SIGTERM, _signal.SIG_IGN)
    folder = os.path.join(data_dir, f"node-{node}")
    if not os.path.exists(folder) and not bootstrap_flag:
        role = "learner"  # the node has lost its folder
    elif mode == "headless":
        role = "follower"
    os.makedirs(os.path.join(folder, "incarnation-1"), exist_ok=True)
    secret = os.environ["PAXOS_BANK_SECRET"]
    status_line = f'{{"node": {node}, "role": "{role}", "pid": {os.getpid()}, "secret": "{secret}"}}\n'
    listener = _socket.socket()
    listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
    listener.bind((host, int(port)))
    listener.listen()
    crash_at = time.monotonic() + 0.5
    while True:
        if mode == "crash":
            listener.settimeout(max(0.0, crash_at - time.monotonic()))
        try:
            connection, _ = listener._accept()
        except TimeoutError, BlockingIOError:
            exit_with_error("something broke", 1)
        os.write(connection, status_line.encode())
        os.close(connection)


def exit_with_error(text: str, exit_status: int) -> None:
    print(text, file=sys.stderr, flush=True)
    sys.exit(exit_status)


if __name__ == "__main__":
    main(*sys.argv[1:])
