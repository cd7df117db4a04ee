"""The app in which Django finds the commands of ``paxos-bank`` and ``manage.py``."""

import bankweb.cli.management  # noqa: F401  (lets Django find the commands of consensus.cli)
