"""The subprocess that plays sandboxes for the site. Each request is a ``play.Request``."""

import os
import signal
from typing import Final

from consensus.sandbox import fork_server
from consensus.sandbox.play import play_json

CHILD_IDLE_S: Final = 60.0
NICENESS: Final = 5
LONG_NICENESS: Final = 19
SHORT_S: Final = 0.25
"""After a request has used this much processor time, its process lowers its own scheduling priority."""
LONGEST_S: Final = 10.0


def main() -> None:
    os.nice(NICENESS)  # the site's work for the live bank comes first
    fork_server.serve(_converse)


def _converse(site: fork_server.Connection) -> None:
    is_long = False

    def give_way(*_: object) -> None:
        nonlocal is_long
        is_long = True
        os.nice(LONG_NICENESS)

    signal.signal(signal.SIGVTALRM, give_way)
    # A process cannot raise its priority again, so a long request is its last.
    while not is_long and (line := site.next_request(CHILD_IDLE_S)):
        site.allow(LONGEST_S)
        signal.setitimer(signal.ITIMER_VIRTUAL, SHORT_S)
        answer = play_json(line)
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        site.answer(answer)


if __name__ == "__main__":
    main()
