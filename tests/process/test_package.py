"""The package in an environment of its own: two commands from nothing to a committed transfer."""

from __future__ import annotations

import importlib.util
import json
import os
import signal
import struct
import subprocess
import sys
import sysconfig
import urllib.request
import zipfile
from pathlib import Path

import pytest

from consensus.supervisor import ports
from tests.waiting import until_blocking

ROOT = Path(__file__).parents[2]
LARGE_DEPENDENCIES = (
    *("django", "rest_framework", "drf_spectacular", "twisted", "autobahn", "zope", "attr"),
    *("websockets", "rich", "prompt_toolkit", "yaml", "structlog", "psutil", "prometheus_client", "numpy"),
)


def uv(*words, **options):
    command = [sys.executable, "-m", "uv", *words, "--quiet"]
    return subprocess.run(command, check=True, capture_output=True, text=True, **options)


def lend_bytecode(program, originals, packages):
    """Give the installed files the bytecode of identical files here, since compiling takes seconds."""
    (installed,) = program.parents[1].glob("lib/python*/site-packages")
    for package in packages:
        for source in (installed / package).rglob("*.py"):
            original = originals / source.relative_to(installed)
            compiled = Path(importlib.util.cache_from_source(original))
            if not (compiled.exists() and original.exists() and original.read_bytes() == source.read_bytes()):
                continue
            bytecode = compiled.read_bytes()
            if bytecode.startswith(bytecode_header(original)):
                target = Path(importlib.util.cache_from_source(source))
                target.parent.mkdir(exist_ok=True)
                target.write_bytes(bytecode_header(source) + bytecode.removeprefix(bytecode_header(original)))


def bytecode_header(source):
    """How up-to-date bytecode of this file begins (PEP 552)."""
    status = source.stat()
    return importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, int(status.st_mtime), status.st_size)


def transfer(url):
    address, _, token = url.strip().partition("/?token=")
    request = urllib.request.Request(
        f"{address}/api/transactions/",
        json.dumps({"sender": 21, "receiver": 700, "amount": 2}).encode(),
        {"Authorization": f"Token {token}", "Content-Type": "application/json"},
    )
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.load(answer)


PROGRAM = """
from consensus.client import connect
with connect() as bank:
    print(bank.balance(21))
"""


@pytest.mark.timeout(300)
def test_an_installed_package_runs_a_bank_in_an_empty_folder(tmp_path):
    """From a wheel; then it is replaced by what a git URL gives, which runs as well."""
    program = tmp_path / "env" / "bin" / "paxos-bank"
    install = ("pip", "install", "--python", str(program.with_name("python")))
    uv("build", "--wheel", "--out-dir", str(tmp_path), str(ROOT))
    (wheel,) = tmp_path.glob("*.whl")
    assert "consensus/py.typed" in zipfile.ZipFile(wheel).namelist()
    uv("venv", "--python", sys.executable, "env", cwd=tmp_path)
    uv(*install, str(wheel))
    lend_bytecode(program, Path(sysconfig.get_path("purelib")), LARGE_DEPENDENCIES)
    check_first_transfer(program, tmp_path / "wheel")
    uv("pip", "uninstall", "--python", str(program.with_name("python")), "paxos-bank")
    uv(*install, "--no-deps", f"git+file://{ROOT}")
    check_first_transfer(program, tmp_path / "git")


def check_first_transfer(program, home):
    lend_bytecode(program, ROOT, ("bankweb", "consensus"))
    home.mkdir()
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith(("PAXOS", "PYTHON"))
    }
    port = str(ports.free_ports(1)[0])
    with home.with_suffix(".log").open("w") as output:
        bank = subprocess.Popen(
            [program, "--port", port, "--clusters", "1", "--nodes", "1", "--accounts", "900"],
            cwd=home, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
        )  # fmt: skip
    try:
        url = home / "var" / "url"
        until_blocking(lambda: url.exists() or bank.poll() is not None, "the bank runs", 90)
        assert bank.poll() is None, home.with_suffix(".log").read_text()
        assert transfer(url.read_text())["outcome"] == "committed"
        python = program.with_name("python")
        assert subprocess.check_output([python, "-c", PROGRAM], cwd=home, env=environment) == b"8\n"
    finally:
        bank.send_signal(signal.SIGINT)
        assert bank.wait(30) == 0
    assert b"testset" in subprocess.check_output([program, "--help"], cwd=home, env=environment)
