"""Runs in Pyodide during the build, and packs the modules that the engine needs, compiled.

A browser would otherwise download the whole standard library, and compile all that it imports at every visit.
``/out`` is the engine's folder.
"""

import codecs
import marshal
import sys
from importlib import import_module
from importlib.util import MAGIC_NUMBER, cache_from_source
from pathlib import Path
from zipfile import ZipFile, ZipInfo

from consensus.files.text import decode
from consensus.redistribution.partitioner.stepped import steps_json
from consensus.sandbox.play import play_json

UNCHECKED_HEADER = MAGIC_NUMBER + b"\1" + bytes(11)
"""With this, Python takes compiled code without comparing it with its source (PEP 552)."""


def compiled(source: bytes, name: str) -> bytes:
    return UNCHECKED_HEADER + marshal.dumps(compile(source, name, "exec", dont_inherit=True))


def main() -> None:
    play_json('{"moves": ["pay 1 1-6 5"]}')  # for what is imported on first use
    play_json('{"map": "groups", "moves": ["place directory", "learn"]}')
    steps_json('{"nets": "A-B,B-C-D,E-F,G-H", "sides": "01010101"}')
    import_module("consensus.course.mark.page")
    decode("é".encode())
    wide = [f"utf-{bits}{order}" for bits in (16, 32) for order in ("le", "be")]
    for encoding in (*wide, "cp1252", "latin-1", "cp437"):  # of an export, and of the names in an archive
        codecs.lookup(encoding)
    loaded = {getattr(module, "__file__", None) or "" for module in sys.modules.values()} - {__file__}
    library = next(path for path in sys.path if path.endswith(".zip"))
    with (
        ZipFile(library) as whole_library,
        ZipFile("/out/library.zip", "w") as needed_library,
        ZipFile("/out/packages.zip", "w") as packages,
        ZipFile("/out/numpy.zip", "w") as on_demand,
    ):
        for path in sorted(loaded):
            root = next((root for root in sys.path if root and path.startswith(f"{root}/")), "")
            name = path.removeprefix(f"{root}/")
            archive = on_demand if name.startswith(("numpy/", "consensus/redistribution/")) else packages
            if root == library:
                needed_library.writestr(ZipInfo(f"{name}c"), compiled(whole_library.read(name), name))
            elif root and name.endswith(".py"):
                archive.writestr(ZipInfo(cache_from_source(name)), compiled(Path(path).read_bytes(), name))
                archive.writestr(ZipInfo(name), "")  # Python reads a cache only if its source exists
            elif root:
                archive.writestr(ZipInfo(name), Path(path).read_bytes())
