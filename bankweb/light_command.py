"""The base of commands that run without the site's settings.

Loading the settings would create secrets in the data folder.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand


class LightCommand(BaseCommand):
    """A command whose options go straight to :meth:`run`."""

    requires_system_checks: ClassVar[list[str]] = []

    def run(self, options: dict[str, Any]) -> int:
        """Carry out the command; returns the exit status."""
        raise NotImplementedError

    def run_from_argv(self, argv: list[str]) -> None:
        parser = self.create_parser(argv[0], argv[1])
        sys.exit(self.run(vars(parser.parse_args(argv[2:]))))

    def handle(self, **options: Any) -> None:
        sys.exit(self.run(options))
