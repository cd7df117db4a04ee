"""Runs other systems under the same load, to compare the bank with them.

An *engine* is a system under test: the bank itself, PostgreSQL, etcd, or a program supplied by the user.
"""

from typing import Final

PAXOS: Final = "paxos"
POSTGRES: Final = "postgres"
ETCD: Final = "etcd"
ENGINES: Final = (PAXOS, POSTGRES, ETCD)
TITLES: Final = {PAXOS: "Paxos Bank", POSTGRES: "PostgreSQL", ETCD: "etcd"}
COMMAND: Final = "command:"
"""An engine name with this prefix selects a user's program. The rest of the name is its command line."""
COMMAND_LINE_ONLY: Final = "a program can only be measured from a shell, with manage.py bench"
"""The site's error message for a ``command:`` engine. Visitors of the site must not run commands."""


class EngineError(Exception):
    """An engine other than the bank cannot run the load; the message says why."""
