"""Print the folder with the systemd units for the nodes and the site."""

import argparse
import sys
from typing import Any

from consensus import project


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """This command has no arguments."""


def main(options: dict[str, Any]) -> int:
    sys.stdout.write(f"{project.folder() / 'config' / 'systemd'}\n")
    return 0
