"""The engine's folder: Pyodide, msgspec and the part of ``consensus`` that the sandbox imports.

``package-lock.json`` pins Pyodide and has its hash. msgspec has the version of ``requirements.txt``, which
has the hashes of all its wheels.
"""

from __future__ import annotations

import gzip
import json
import re
import shutil
import sys
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from zipfile import ZipFile

from playground.tools import ROOT, node, run

PYODIDE: Final = ROOT / "node_modules" / "pyodide"
WHEELS: Final = ROOT / "node_modules" / ".cache" / "playground"
NOTICE: Final = """This folder holds Paxos Bank (MIT) and parts of:

Pyodide {pyodide}, under the Mozilla Public License 2.0. Source: https://github.com/pyodide/pyodide
Python {python}, under the Python Software Foundation License: https://docs.python.org/3/license.html
msgspec, under this licence:

{msgspec}"""


def write_engine(folder: Path) -> None:
    info = json.loads((PYODIDE / "pyodide-lock.json").read_bytes())["info"]
    wheel = _msgspec_wheel(info["python"], f"pyemscripten_{info['abi_version']}_wasm32")
    node("pack", {"project": str(ROOT), "wheel": str(wheel), "out": str(folder)})
    shutil.copyfile(PYODIDE / "pyodide.asm.wasm", folder / "pyodide.asm.wasm")
    # Not every server knows that .mjs is a script, and some would unpack a .gz on the way.
    for name in ("pyodide", "pyodide.asm"):
        shutil.copyfile(PYODIDE / f"{name}.mjs", folder / f"{name}.js")
    for file in (folder / name for name in ("pyodide.asm.wasm", "library.zip", "packages.zip")):
        Path(f"{file}.packed").write_bytes(gzip.compress(file.read_bytes(), compresslevel=6, mtime=0))
        file.unlink()
    with ZipFile(wheel) as archive:
        licence = archive.read(
            next(name for name in archive.namelist() if name.endswith("/LICENSE"))
        ).decode()
    version = json.loads((PYODIDE / "package.json").read_bytes())["version"]
    notice = NOTICE.format(pyodide=version, python=info["python"], msgspec=licence)
    (folder / "NOTICE.txt").write_text(notice, encoding="utf-8")


def _msgspec_wheel(python: str, platform: str) -> Path:
    """Fetched once, by pip, which checks its hash. The kept copy is checked again at every use."""
    requirements = (ROOT / "requirements.txt").read_text(encoding="utf-8")
    (pin,) = re.findall(r"^msgspec==(?:.*\\\n)+.*\n", requirements, re.MULTILINE)

    def kept() -> list[Path]:
        wheels = WHEELS.glob(f"msgspec-*-{platform}.whl")
        return [wheel for wheel in wheels if sha256(wheel.read_bytes()).hexdigest() in pin]

    if not kept():
        if not find_spec("pip"):  # an environment that uv has made
            run(sys.executable, "-m", "ensurepip")
        with TemporaryDirectory() as folder:
            Path(folder, "pin.txt").write_text(pin, encoding="utf-8")
            command = (
                f"-m pip download --require-hashes --no-deps --python-version {python} --platform {platform}"
            )
            run(sys.executable, *command.split(), "-r", Path(folder, "pin.txt"), "--dest", WHEELS)
    return kept()[0]
