"""A hook of the build backend, Hatchling: builds the manual and puts its pages into the wheel."""

import subprocess
import sys
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ShipManual(BuildHookInterface):  # type: ignore[misc]  # Hatchling is installed only during a build
    def dependencies(self) -> list[str]:
        pyproject = tomllib.loads(Path(self.root, "pyproject.toml").read_text("utf-8"))
        return list(pyproject["dependency-groups"]["manual"])

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._scratch = TemporaryDirectory()
        if version == "editable":  # the site then runs from the checkout, and builds the manual itself
            build_data["dependencies"] += self.dependencies()
            return
        # A broken link must not keep anybody from installing the bank.
        command = [sys.executable, "-B", "-m", "bankweb.manual.build", "--lenient", self._scratch.name]
        subprocess.run(command, cwd=self.root, check=True)
        build_data["force_include"][f"{self._scratch.name}/manual"] = "bankweb/project/manual"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()
