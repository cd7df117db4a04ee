"""Run one node of a multi-host bank until it is stopped.

The command replaces its process with ``python -m consensus.node``, which loads none of the site's code.
"""

import argparse
import os
import sys
from typing import Any

from django.core.management.base import CommandParser

from bankweb.cli.light_command import LightCommand
from consensus import project
from consensus.node import __main__ as node_main


class Command(LightCommand):
    help = __doc__.splitlines()[0]

    def add_arguments(self, parser: CommandParser) -> None:
        node_main.add_arguments(parser)

    def run_from_argv(self, argv: list[str]) -> None:
        self.parse(argv)  # only to print the help or a usage error
        project_folder = project.folder()
        if (project_folder / "consensus").is_dir():
            # This is a source checkout. Let the new process import from it, whatever the current folder is.
            import_paths = (str(project_folder), os.environ.get("PYTHONPATH", ""))
            os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, import_paths))
        os.execv(sys.executable, [sys.executable, "-m", "consensus.node", *argv[2:]])

    def run(self, options: dict[str, Any]) -> int:
        return node_main.run(argparse.Namespace(**options))
