"""``manage.py testset``: runs test sets on a private bank, which is started just for this command.

A test set is a test case of the university course whose project the bank implements.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import testset_command


class Command(BaseCommand):
    help = "Run the test sets of a course CSV file on a private bank and print outcomes, balances and views."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        testset_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(testset_command.main(options))
