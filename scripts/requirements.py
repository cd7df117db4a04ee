"""Compile requirements.txt and requirements-dev.txt from pyproject.toml, or check that they still match it.

``compile`` runs uv, which queries the package registry. It keeps existing pins where the version ranges
allow; ``compile --upgrade`` takes the newest versions.

``check`` needs no network. It verifies three things in each file:

* The first line has a digest of the version ranges that pyproject.toml declares now.
* Each dependency is pinned within its range and has a hash.
* No registry URL appears.

It also verifies that requirements-dev.txt has every pin of requirements.txt, at the same version.
"""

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
GROUPS_BY_FILE = {"requirements.txt": ["manual"], "requirements-dev.txt": ["manual", "dev"]}
EXTRAS = ["peers"]
"""Optional dependencies that both files include.

The benchmarks compare the bank with other systems, and ``peers`` has the packages for those systems.
"""
_PIN = re.compile(
    r"^([A-Za-z0-9._-]+)(?:\[[^\]]*\])?==([^\s;\\]+)[^\n]*\\?\n((?:    --hash=sha256:[0-9a-f]{64}.*\n?)*)",
    re.MULTILINE,
)
"""Matches one pinned package. The groups are its name, its version and its hash lines."""


def declared_ranges(project: dict[str, Any], groups: list[str]) -> list[str]:
    dependencies: list[str] = list(project["project"]["dependencies"])
    for extra in EXTRAS:
        dependencies += project["project"].get("optional-dependencies", {}).get(extra, [])
    for group in groups:
        dependencies += project["dependency-groups"][group]
    return sorted(dependencies)


def first_line(project: dict[str, Any], groups: list[str]) -> str:
    """The first line of a requirements file. It contains a digest of the declared ranges."""
    digest = hashlib.sha256(json.dumps(declared_ranges(project, groups)).encode()).hexdigest()
    return f"# Compiled from pyproject.toml by 'make requirements'; ranges {digest[:32]}\n"


def problems(file_name: str, text: str, project: dict[str, Any], groups: list[str]) -> list[str]:
    messages: list[str] = []
    if not text.startswith(first_line(project, groups)):
        messages.append(f"{file_name}: the ranges in pyproject.toml have changed; run 'make requirements'")
    if re.search(r"https?://|--(extra-)?index-url|--find-links", text):
        messages.append(f"{file_name}: contains a registry URL")
    pins: dict[str, list[str]] = {}  # several versions of a package are for different platforms
    for match in _PIN.finditer(text):
        package, version, hashes = match.groups()
        pins.setdefault(canonicalize_name(package), []).append(version)
        if not hashes:
            messages.append(f"{file_name}: {package} has no hash")
    for dependency in declared_ranges(project, groups):
        requirement = Requirement(dependency)
        if requirement.marker is not None and not requirement.marker.evaluate():
            continue  # this dependency is for another platform
        versions = pins.get(canonicalize_name(requirement.name))
        if versions is None:
            messages.append(f"{file_name}: {requirement.name} is not pinned")
        elif not any(requirement.specifier.contains(Version(pin), prereleases=True) for pin in versions):
            messages.append(
                f"{file_name}: {requirement.name} is pinned at {', '.join(versions)}, "
                f"outside {requirement.specifier}"
            )
    return messages


def check() -> int:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    messages: list[str] = []
    texts = {file_name: (ROOT / file_name).read_text(encoding="utf-8") for file_name in GROUPS_BY_FILE}
    for file_name, groups in GROUPS_BY_FILE.items():
        messages += problems(file_name, texts[file_name], project, groups)
    runtime_pins = {package: version for package, version, _ in _PIN.findall(texts["requirements.txt"])}
    dev_pins = {package: version for package, version, _ in _PIN.findall(texts["requirements-dev.txt"])}
    messages += [
        f"{package} is pinned at {version} in requirements.txt "
        f"but at {dev_pins.get(package)} in requirements-dev.txt"
        for package, version in runtime_pins.items()
        if dev_pins.get(package) != version
    ]
    for line in messages:
        print(line)
    return 1 if messages else 0


def compile_all(uv_options: list[str]) -> int:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    python = (ROOT / ".python-version").read_text(encoding="utf-8").strip()
    for file_name, groups in GROUPS_BY_FILE.items():
        command = [sys.executable, "-m", "uv", "pip", "compile", "pyproject.toml"]
        command += ["--quiet", "--universal", "--python-version", python]
        command += [
            "--generate-hashes",
            "--no-header",
            "--no-emit-index-url",
            "--no-emit-find-links",
            "--output-file",
            file_name,
        ]
        for extra in EXTRAS:
            command += ["--extra", extra]
        for group in groups:
            command += ["--group", group]
        command += uv_options
        if file_name != "requirements.txt":  # test with the same versions that are deployed
            command += ["--constraint", "requirements.txt"]
        environment = {key: value for key, value in os.environ.items() if key != "PIP_FIND_LINKS"}
        exit_status = subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode
        if exit_status:
            return exit_status
        path = ROOT / file_name
        path.write_text(first_line(project, groups) + path.read_text(encoding="utf-8"), encoding="utf-8")
    return check()


def main(arguments: list[str]) -> int:
    match arguments:
        case ["check"]:
            return check()
        case ["compile", *uv_options]:
            return compile_all(uv_options)
        case _:
            print(__doc__)
            return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
