"""``paxos-bank certificates``: creates the certificates and the secret of a multi-host bank.

See :mod:`consensus.cli.certificates_command`.
"""

from __future__ import annotations

from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus.cli import certificates_command


class Command(LightCommand):
    help = certificates_command.HELP

    def add_arguments(self, parser: CommandParser) -> None:
        certificates_command.add_arguments(parser)

    def run(self, options: dict[str, Any]) -> int:
        return certificates_command.main(options)
