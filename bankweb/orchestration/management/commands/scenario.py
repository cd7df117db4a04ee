"""``manage.py scenario``: runs a scenario and checks its results.

A scenario is a scripted experiment, such as killing a leader. It runs on a private bank, which is a temporary
bank started only for this run.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import scenario_command


class Command(BaseCommand):
    help = "Run a scenario on a private bank of real processes. Without a name, list the scenarios."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        scenario_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(scenario_command.main(options))
