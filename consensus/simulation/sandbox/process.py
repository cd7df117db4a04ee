"""The subprocess that plays sandboxes for the site: a line of JSON in (``play.Request``), a line out.

The site cannot play them itself: switching a rule off patches the replicas for the whole process, and a long
sandbox would hold up the live bank's requests.
"""

from __future__ import annotations

import os
import select
import sys
from typing import Final

from consensus.simulation.sandbox.play import play_json

IDLE_S: Final = 600.0
NICENESS: Final = 5


def main() -> None:
    os.nice(NICENESS)  # the site's work for the live bank comes first
    stdin, stdout = sys.stdin.buffer, sys.stdout.buffer
    while select.select([stdin], [], [], IDLE_S)[0] and (line := stdin.readline()):
        stdout.write(play_json(line) + b"\n")
        stdout.flush()


if __name__ == "__main__":
    main()
