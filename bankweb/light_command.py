"""The base class of management commands that run without loading the site's settings.

Loading the settings would create secrets in the data folder.
"""

from __future__ import annotations

import sys
from typing import Any, ClassVar

from django.core.management.base import BaseCommand


class LightCommand(BaseCommand):
    """A command that passes its parsed options to :meth:`run`, without Django's system checks."""

    requires_system_checks: ClassVar[list[str]] = []

    def run(self, options: dict[str, Any]) -> int:
        """Carry out the command and return its exit status."""
        raise NotImplementedError

    def run_from_argv(self, argv: list[str]) -> None:
        parser = self.create_parser(prog_name=argv[0], subcommand=argv[1])
        options = vars(parser.parse_args(argv[2:]))
        sys.exit(self.run(options))

    def handle(self, **options: Any) -> None:
        sys.exit(self.run(options))
