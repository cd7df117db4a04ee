"""``paxos-bank node``: execs ``python -m consensus.node``, which loads none of the site's code."""

from __future__ import annotations

import argparse
import os
import sys
from typing import Any

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus import project
from consensus.node import __main__ as node


class Command(LightCommand):
    help = "Run one node of a multi-host bank until it is stopped."

    def add_arguments(self, parser: CommandParser) -> None:
        node.add_arguments(parser)

    def run_from_argv(self, argv: list[str]) -> None:
        self.create_parser(argv[0], argv[1]).parse_args(argv[2:])  # this prints the help, or a usage error
        folder = project.folder()
        if (folder / "consensus").is_dir():  # a checkout, which may not be the current folder
            os.environ["PYTHONPATH"] = os.pathsep.join(
                filter(None, (str(folder), os.environ.get("PYTHONPATH", "")))
            )
        os.execv(sys.executable, [sys.executable, "-m", "consensus.node", *argv[2:]])

    def run(self, options: dict[str, Any]) -> int:
        return node.run(argparse.Namespace(**options))
