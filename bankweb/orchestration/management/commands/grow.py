"""``paxos-bank grow``: adds a cluster to a multi-host bank.

See :mod:`consensus.cli.grow_command`.
"""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus.cli import grow_command


class Command(LightCommand):
    help = grow_command.HELP

    def add_arguments(self, parser: CommandParser) -> None:
        grow_command.add_arguments(parser)

    def run(self, options: dict[str, Any]) -> int:
        return grow_command.main(options)
