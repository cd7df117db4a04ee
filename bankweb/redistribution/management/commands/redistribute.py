"""``manage.py redistribute``: asks a running site to redistribute the accounts of its bank."""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import redistribute_command


class Command(BaseCommand):
    help = "Plan and carry out a redistribution of the bank behind a site."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        redistribute_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(redistribute_command.main(options))
