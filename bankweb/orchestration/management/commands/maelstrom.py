"""``manage.py maelstrom``: runs and checks nodes that were written for Jepsen's Maelstrom.

See :mod:`consensus.cli.maelstrom_command`.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any, ClassVar

from django.conf import settings
from django.core.management.base import BaseCommand, CommandParser

from bankweb.observatory.page_file import write_page
from consensus.cli import maelstrom_command


class Command(BaseCommand):
    help = maelstrom_command.HELP
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        maelstrom_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(maelstrom_command.main(options, Path(settings.BANK_DATA), write_page))
