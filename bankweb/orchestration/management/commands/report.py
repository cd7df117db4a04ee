"""``manage.py report``: runs fifteen test cases, and writes the results as HTML and JSON.

The bank implements the project of a university course, and the cases come from that course's report form.
They run on private banks, which are temporary banks started only for this command.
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
