"""Finds Node.js and a browser. A test that lacks one is skipped, and fails in continuous integration."""

import functools
import os
import shutil
import subprocess
from pathlib import Path
from typing import NoReturn

import pytest

ROOT = Path(__file__).resolve().parents[1]
NO_NODEJS = "Node.js is missing: install version 26 or later from https://nodejs.org, then run make test"
NO_BROWSER = (
    "Chromium is missing: install it or Chrome, set CHROMIUM to its path, "
    "or run .venv/bin/playwright install chromium-headless-shell"
)
# Headless shells come first, since they take a third less of the machine.
BROWSERS = (
    "chromium-headless-shell",
    "chrome-headless-shell",
    "~/.cache/ms-playwright/chromium_headless_shell-*/*/*headless?shell",
    "~/Library/Caches/ms-playwright/chromium_headless_shell-*/*/*headless?shell",
    "google-chrome",
    "google-chrome-stable",
    "chromium",
    "chromium-browser",
    "microsoft-edge",
    "/opt/google/chrome/chrome",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
    "/Applications/Chromium.app/Contents/MacOS/Chromium",
    "/Applications/Microsoft Edge.app/Contents/MacOS/Microsoft Edge",
)


def _succeeds(*command: str | Path) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def find_browser() -> str | None:
    if chosen := os.environ.get("CHROMIUM"):
        if not (program := shutil.which(chosen)):
            raise FileNotFoundError(f"CHROMIUM names {chosen}, which is not a program")
        return program
    for name in BROWSERS:
        for path in sorted(Path.home().glob(name[2:]), reverse=True) if name.startswith("~/") else [name]:
            # Ubuntu's chromium-browser may be a script that only tells you to install a snap.
            if (program := shutil.which(str(path))) and _succeeds(program, "--version"):
                return program
    return None


def skip_or_fail(advice: str) -> NoReturn:
    if os.environ.get("CI"):
        pytest.fail(advice, pytrace=False)
    pytest.skip(advice)


@functools.cache
def _has_nodejs() -> bool:
    return (ROOT / "node_modules").is_dir() and _succeeds(ROOT / "scripts" / "setup.sh", "has-node")


def require_nodejs() -> None:
    if not _has_nodejs():
        skip_or_fail(NO_NODEJS)
