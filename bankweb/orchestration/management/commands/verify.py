"""``manage.py verify``: injects faults into a bank, and checks the history of its clients' operations.

The bank consists of real processes. It is private, which means that it is started only for this run.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import verify_command


class Command(BaseCommand):
    help = "Run a private bank of real processes under faults, and check the history of its clients."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        verify_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(verify_command.main(options))
