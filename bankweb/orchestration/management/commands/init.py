"""``paxos-bank init``: bootstraps a multi-host bank.

See :mod:`consensus.cli.init_command`.
"""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus.cli import init_command


class Command(LightCommand):
    help = init_command.HELP

    def add_arguments(self, parser: CommandParser) -> None:
        init_command.add_arguments(parser)

    def run(self, options: dict[str, Any]) -> int:
        return init_command.main(options)
