"""``paxos-bank replace``: replaces nodes whose machine or disk is lost.

See :mod:`consensus.cli.replace_command`.
"""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus.cli import replace_command


class Command(LightCommand):
    help = replace_command.HELP

    def add_arguments(self, parser: CommandParser) -> None:
        replace_command.add_arguments(parser)

    def run(self, options: dict[str, Any]) -> int:
        return replace_command.main(options)
