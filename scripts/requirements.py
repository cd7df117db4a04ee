"""Compile requirements.txt and requirements-dev.txt from pyproject.toml, or check that they still match it.

``compile`` runs uv, which queries the package registry. It keeps existing pins where the version ranges
allow; ``compile --upgrade`` takes the newest versions.

``check`` needs no network. It verifies three things in each file:

* The first line has the digest of the current version ranges.
* Each dependency is pinned within its range and has a hash.
* No registry URL appears.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

ROOT = Path(__file__).resolve().parents[1]
GROUPS = {"requirements.txt": [], "requirements-dev.txt": ["dev"]}
"""The dependency groups of pyproject.toml that each file includes."""
EXTRAS = ["peers"]
"""Optional dependencies that both files include.

``peers`` is for the systems that benchmarks compare with.
"""
_PIN = re.compile(
    r"^([A-Za-z0-9._-]+)(?:\[[^\]]*\])?==([^\s;\\]+)[^\n]*\\?\n((?:    --hash=sha256:[0-9a-f]{64}.*\n?)*)",
    re.MULTILINE,
)
"""Matches one pinned package. The groups are its name, its version and its hash lines."""


def ranges(project: dict[str, Any], groups: list[str]) -> list[str]:
    """The declared ranges that go into one file."""
    declared: list[str] = list(project["project"]["dependencies"])
    for extra in EXTRAS:
        declared += project["project"].get("optional-dependencies", {}).get(extra, [])
    for group in groups:
        declared += project["dependency-groups"][group]
    return sorted(declared)


def first_line(project: dict[str, Any], groups: list[str]) -> str:
    """The first line of a requirements file. It contains a digest of the declared ranges."""
    digest = hashlib.sha256(json.dumps(ranges(project, groups)).encode()).hexdigest()
    return f"# Compiled from pyproject.toml by 'make requirements'; ranges {digest[:32]}\n"


def problems(name: str, text: str, project: dict[str, Any], groups: list[str]) -> list[str]:
    """Return a message for each problem in one requirements file."""
    messages: list[str] = []
    if not text.startswith(first_line(project, groups)):
        messages.append(f"{name}: the ranges in pyproject.toml have changed; run 'make requirements'")
    if re.search(r"https?://|--(extra-)?index-url|--find-links", text):
        messages.append(f"{name}: contains a registry URL")
    pins: dict[str, str] = {}
    for match in _PIN.finditer(text):
        package, version, hashes = match.groups()
        pins[canonicalize_name(package)] = version
        if not hashes:
            messages.append(f"{name}: {package} has no hash")
    for line in ranges(project, groups):
        requirement = Requirement(line)
        if requirement.marker is not None and not requirement.marker.evaluate():
            continue  # this dependency is for another platform
        pin = pins.get(canonicalize_name(requirement.name))
        if pin is None:
            messages.append(f"{name}: {requirement.name} is not pinned")
        elif not requirement.specifier.contains(Version(pin), prereleases=True):
            messages.append(f"{name}: {requirement.name} is pinned at {pin}, outside {requirement.specifier}")
    return messages


def check() -> int:
    """Check both files and return the exit status."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    messages: list[str] = []
    texts = {name: (ROOT / name).read_text(encoding="utf-8") for name in GROUPS}
    for name, groups in GROUPS.items():
        messages += problems(name, texts[name], project, groups)
    runtime_pins = {match[1]: match[2] for match in _PIN.finditer(texts["requirements.txt"])}
    dev_pins = {match[1]: match[2] for match in _PIN.finditer(texts["requirements-dev.txt"])}
    messages += [
        f"{name} is pinned at {pin} in requirements.txt but at {dev_pins.get(name)} in requirements-dev.txt"
        for name, pin in runtime_pins.items()
        if dev_pins.get(name) != pin
    ]
    for line in messages:
        print(line)
    return 1 if messages else 0


def compile_all(options: list[str]) -> int:
    """Compile both files with uv and return the exit status."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    for name, groups in GROUPS.items():
        command = [sys.executable, "-m", "uv", "pip", "compile", "pyproject.toml"]
        command += ["--quiet", "--universal", "--python-version", "3.11"]
        command += [
            "--generate-hashes",
            "--no-header",
            "--no-emit-index-url",
            "--no-emit-find-links",
            "--output-file",
            name,
        ]
        command += [word for extra in EXTRAS for word in ("--extra", extra)]
        command += [option for group in groups for option in ("--group", group)] + options
        if name != "requirements.txt":  # test with the same versions that are deployed
            command += ["--constraint", "requirements.txt"]
        environment = {key: value for key, value in os.environ.items() if key != "PIP_FIND_LINKS"}
        status = subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode
        if status:
            return status
        path = ROOT / name
        path.write_text(first_line(project, groups) + path.read_text(encoding="utf-8"), encoding="utf-8")
    return check()


def main(arguments: list[str]) -> int:
    """Dispatch ``check`` or ``compile [uv options]``."""
    match arguments:
        case ["check"]:
            return check()
        case ["compile", *options]:
            return compile_all(options)
        case _:
            print(__doc__)
            return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
