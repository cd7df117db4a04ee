"""``paxos-bank units``: prints the folder that contains the systemd unit files."""

from __future__ import annotations

from typing import Any

from bankweb.light_command import LightCommand
from consensus import project


class Command(LightCommand):
    help = "Print the folder with the systemd units for the nodes and the site."

    def run(self, options: dict[str, Any]) -> int:
        self.stdout.write(str(project.folder() / "config" / "systemd"))
        return 0
