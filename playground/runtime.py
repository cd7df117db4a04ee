"""The engine's folder: Pyodide, its packages, and the part of ``consensus`` that the engine imports.

``package-lock.json`` pins Pyodide and has its hash. ``PACKAGES`` have the versions of ``requirements.txt``,
which has the hashes of all their wheels. Its NumPy has no wheel for WebAssembly, so that is pinned here.

Only the modules that the engine has imported during the build are packed, so it must import nothing later.
"""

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
PACKAGES: Final = ("msgspec", "beautifulsoup4", "soupsieve", "typing-extensions")
NUMPY_PIN: Final = (
    "numpy==2.6.0 --hash=sha256:25d2d483a1f15de63ea4a840f2ba0995bcf6e752a51394d67d3460632022a7fc"
)
ON_DEMAND: Final = "numpy.zip"
"""The worker loads this only when the planner is to divide a graph, or a small map."""
NOTICE: Final = """This folder holds Paxos Bank (MIT) and parts of:

Pyodide {pyodide}, under the Mozilla Public License 2.0. Source: https://github.com/pyodide/pyodide
Python {python}, under the Python Software Foundation License: https://docs.python.org/3/license.html
msgspec, Beautiful Soup, Soup Sieve, typing_extensions and NumPy, under these licences:

{licences}"""


def write_engine(folder: Path) -> None:
    info = json.loads((PYODIDE / "pyodide-lock.json").read_bytes())["info"]
    requirements = (ROOT / "requirements.txt").read_text(encoding="utf-8")
    pinned = re.findall(r"^(([\w-]+)==\S+).*\n((?: +--hash.*\n)+)", requirements, re.MULTILINE)
    pins = {name: f"{version} \\\n{hashes}" for version, name, hashes in pinned}
    platform = f"pyemscripten_{info['abi_version']}_wasm32"
    wheels = [_wheel(pin, info["python"], platform) for pin in (*map(pins.__getitem__, PACKAGES), NUMPY_PIN)]
    node("pack", {"project": str(ROOT), "wheels": list(map(str, wheels)), "out": str(folder)})
    shutil.copyfile(PYODIDE / "pyodide.asm.wasm", folder / "pyodide.asm.wasm")
    # Not every server knows that .mjs is a script, and some would unpack a .gz on the way.
    for name in ("pyodide", "pyodide.asm"):
        shutil.copyfile(PYODIDE / f"{name}.mjs", folder / f"{name}.js")
    for file in (folder / name for name in ("pyodide.asm.wasm", "library.zip", "packages.zip", ON_DEMAND)):
        Path(f"{file}.packed").write_bytes(gzip.compress(file.read_bytes(), compresslevel=6, mtime=0))
        file.unlink()
    version = json.loads((PYODIDE / "package.json").read_bytes())["version"]
    notice = NOTICE.format(
        pyodide=version, python=info["python"], licences="\n\n".join(map(_licences_in, wheels))
    )
    (folder / "NOTICE.txt").write_text(notice, encoding="utf-8")


def _licences_in(wheel: Path) -> str:
    with ZipFile(wheel) as archive:
        files = [file for file in archive.infolist() if ".dist-info/licenses/" in file.filename]
        return "\n\n".join(
            f"{file.filename}\n\n{archive.read(file).decode()}" for file in files if file.file_size
        )


def _wheel(pin: str, python: str, platform: str) -> Path:
    """Fetched once, by pip, which checks its hash. The kept copy is checked again at every use."""

    def kept() -> list[Path]:
        wheels = [*WHEELS.glob(f"*-{platform}.whl"), *WHEELS.glob("*-any.whl")]
        return [wheel for wheel in wheels if sha256(wheel.read_bytes()).hexdigest() in pin]

    if not kept():
        if not find_spec("pip"):  # an environment that uv has made
            run(sys.executable, "-m", "ensurepip")
        with TemporaryDirectory() as folder:
            Path(folder, "pin.txt").write_text(pin, encoding="utf-8")
            command = ["-m", "pip", "download", "--require-hashes", "--no-deps", "--only-binary", ":all:"]
            command += ["--python-version", python, "--platform", platform]
            run(sys.executable, *command, "-r", Path(folder, "pin.txt"), "--dest", WHEELS)
    return kept()[0]
