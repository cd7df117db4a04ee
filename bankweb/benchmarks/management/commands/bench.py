"""``manage.py bench``: measure the throughput and latency of a bank."""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand, CommandParser

from consensus.cli import bench_command


class Command(BaseCommand):
    help = "Measure throughput and latency of a bank, optionally against a baseline without consensus."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        bench_command.add_arguments(parser)

    def handle(self, **options: Any) -> None:
        sys.exit(bench_command.main(options))
