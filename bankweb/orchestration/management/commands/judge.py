"""``manage.py judge``: grades an implementation of the bank on test sets.

See :mod:`consensus.cli.judge_command`.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import judge_command


class Command(BaseCommand):
    help = judge_command.HELP
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        judge_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        # Imported late, because only the few runs that save an HTML page need it.
        from bankweb.observatory.page_file import write_page

        sys.exit(judge_command.main(options, write_page))
