"""``paxos-bank rollout``: restarts the nodes one by one.

See :mod:`consensus.cli.rollout_command`.
"""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus.cli import rollout_command


class Command(LightCommand):
    help = rollout_command.HELP

    def add_arguments(self, parser: CommandParser) -> None:
        rollout_command.add_arguments(parser)

    def run(self, options: dict[str, Any]) -> int:
        return rollout_command.main(options)
