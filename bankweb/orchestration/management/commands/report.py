"""``manage.py report``: runs the fifteen cases of the university course's report form.

It writes the results as HTML and JSON.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import report_command


class Command(BaseCommand):
    help = "Run the fifteen cases of the course's report form on private banks, and check the results."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        report_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(report_command.main(options))
