"""The base class of the bank's commands.

Loading the site's settings creates the data folder and its secrets, and loading Django's apps takes longer
than the rest of a command's start. So a command loads neither, unless it needs them.
"""

import os
import sys
import tempfile
from pathlib import Path
from typing import Any, ClassVar, Final

import django
from django.conf import settings
from django.core.management.base import BaseCommand, CommandError, handle_default_options

from consensus import project

DATA_VARIABLE: Final = "PAXOS_BANK_DATA"
DJANGO_OPTIONS: Final = frozenset(
    ("--verbosity", "--settings", "--pythonpath", "--traceback", "--no-color", "--force-color")
)
"""Django's common options, which are hidden from each command's help."""


class LightCommand(BaseCommand):
    """The base class of management commands that start without loading Django's settings and apps.

    A subclass implements :meth:`run`, or Django's ``handle``.
    """

    requires_system_checks: ClassVar[list[str]] = []
    suppressed_base_arguments = set(DJANGO_OPTIONS)  # noqa: RUF012

    def run(self, options: dict[str, Any]) -> int:
        """Carry out the command and return its exit status."""
        raise NotImplementedError

    def handle(self, **options: Any) -> None:
        sys.exit(self.run(options))

    def get_version(self) -> str:
        return project.version()

    def parse(self, argv: list[str]) -> dict[str, Any]:
        """Parse a command line. For a usage error, ``--help`` and ``--version``, print and exit."""
        parser = self.create_parser(prog_name=argv[0], subcommand=argv[1])
        parser.called_from_command_line = True
        options = parser.parse_args(argv[2:])
        handle_default_options(options)
        return vars(options)

    def run_from_argv(self, argv: list[str]) -> None:
        # Django's method would load the settings, in order to close the database connections.
        options = self.parse(argv)
        try:
            self.execute(**options)
        except CommandError as error:
            if options["traceback"]:
                raise
            self.stderr.write(f"{argv[1]}: {error}")
            sys.exit(error.returncode)


def default_data_folder() -> Path:
    """The data folder, found without loading Django's settings, since loading them would create it."""
    return Path(os.environ.get(DATA_VARIABLE) or project.folder() / "var").resolve()


def load_site_without_data() -> None:
    """Load Django's apps for their templates and URLs, without leaving a data folder behind."""
    if not settings.configured:
        chosen_folder = os.environ.get(DATA_VARIABLE, "")
        with tempfile.TemporaryDirectory(prefix="paxos-bank-") as folder:
            os.environ[DATA_VARIABLE] = folder
            try:
                django.setup()
            finally:
                os.environ[DATA_VARIABLE] = chosen_folder
    django.setup()
