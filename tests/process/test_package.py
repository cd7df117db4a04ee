"""Installs the package into a new virtual environment, starts a bank from it, and commits a transfer."""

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
from tests.sweeps import sweep
from tests.waiting import until_blocking

ROOT = Path(__file__).parents[2]
LARGE_DEPENDENCIES = (
    *("django", "rest_framework", "drf_spectacular", "twisted", "autobahn", "zope", "attr"),
    *("websockets", "rich", "prompt_toolkit", "yaml", "structlog", "psutil", "prometheus_client", "numpy"),
)


def uv(*arguments, **options):
    command = [sys.executable, "-m", "uv", *arguments, "--quiet"]
    return subprocess.run(command, check=True, capture_output=True, text=True, **options)


def copy_bytecode(executable, originals_dir, packages):
    """Copy in the bytecode of identical files in ``originals_dir``, because compiling takes seconds."""
    (site_packages,) = executable.parents[1].glob("lib/python*/site-packages")
    for package in packages:
        for source in (site_packages / package).rglob("*.py"):
            original = originals_dir / source.relative_to(site_packages)
            cached_path = Path(importlib.util.cache_from_source(original))
            if not (
                cached_path.exists() and original.exists() and original.read_bytes() == source.read_bytes()
            ):
                continue
            bytecode = cached_path.read_bytes()
            if bytecode.startswith(bytecode_header(original)):
                target = Path(importlib.util.cache_from_source(source))
                target.parent.mkdir(exist_ok=True)
                target.write_bytes(bytecode_header(source) + bytecode.removeprefix(bytecode_header(original)))


def bytecode_header(source):
    """The header that a .pyc file must have to count as up to date for this source file (PEP 552)."""
    file_stat = source.stat()
    return importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, int(file_stat.st_mtime), file_stat.st_size)


def send_transfer(url):
    address, _, token = url.strip().partition("/?token=")
    request = urllib.request.Request(
        f"{address}/api/transactions/",
        json.dumps({"sender": 21, "receiver": 700, "amount": 2}).encode(),
        {"Authorization": f"Token {token}", "Content-Type": "application/json"},
    )
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


def manual_page(url, name):
    address, _, token = url.strip().partition("/?token=")
    headers = {"Authorization": f"Token {token}"}
    request = urllib.request.Request(f"{address}/manual/{name}.html", headers=headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        return response.read().decode()


SKIP_COMPILING_PROGRAM = "from consensus.redistribution.partitioner import cache; cache.mark_warm()"
"""This bank makes no plan, so its site need not compile the partitioner meanwhile."""
BALANCE_PROGRAM = """
from consensus.client import connect
with connect() as bank:
    print(bank.balance(21))
"""


@pytest.mark.timeout(300)
@pytest.mark.parametrize("source", sweep(["wheel", "git"], ["wheel"]))
def test_installed_package_runs_a_bank_in_an_empty_folder(tmp_path, source):
    executable, package = tmp_path / "env" / "bin" / "paxos-bank", f"git+file://{ROOT}"
    if source == "wheel":
        uv("build", "--wheel", "--out-dir", str(tmp_path), str(ROOT))
        (package,) = tmp_path.glob("*.whl")
        names = zipfile.ZipFile(package).namelist()
        assert {"consensus/py.typed", "consensus/sandbox/stories.yaml"} <= set(names)
        assert not [name for name in names if name.startswith(("benchmarks/", "playground/", "tests/"))]
        assert package.stat().st_size < 10_000_000
    uv("venv", "--python", sys.executable, "env", cwd=tmp_path)
    uv("pip", "install", "--python", str(executable.with_name("python")), str(package))
    assert not list(tmp_path.glob("env/lib/*/site-packages/zensical*"))
    copy_bytecode(executable, Path(sysconfig.get_path("purelib")), LARGE_DEPENDENCIES)
    check_first_transfer(executable, tmp_path / source)


def check_first_transfer(executable, work_dir):
    copy_bytecode(executable, ROOT, ("bankweb", "consensus"))
    work_dir.mkdir()
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith(("PAXOS", "PYTHON"))
    }
    python = executable.with_name("python")
    subprocess.run([python, "-c", SKIP_COMPILING_PROGRAM], cwd=work_dir, env=environment, check=True)
    port = str(ports.free_ports(1)[0])
    with work_dir.with_suffix(".log").open("w") as output:
        bank = subprocess.Popen(
            [executable, "--port", port, "--clusters", "1", "--nodes", "1", "--accounts", "900"],
            cwd=work_dir, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
        )  # fmt: skip
    try:
        url_path = work_dir / "var" / "url"
        until_blocking(lambda: url_path.exists() or bank.poll() is not None, "the bank runs", 90)
        assert bank.poll() is None, work_dir.with_suffix(".log").read_text()
        assert send_transfer(url_path.read_text())["outcome"] == "committed"
        assert "transfer_many" in manual_page(url_path.read_text(), "reference")
        for source in ("CHANGELOG", "CONTRIBUTING", "consensus/client/dispatcher.py"):
            assert manual_page(url_path.read_text(), f"source/{source}")
        assert (
            subprocess.check_output([python, "-c", BALANCE_PROGRAM], cwd=work_dir, env=environment) == b"8\n"
        )
    finally:
        bank.send_signal(signal.SIGINT)
        assert bank.wait(30) == 0
    assert b"testset" in subprocess.check_output([executable, "--help"], cwd=work_dir, env=environment)
