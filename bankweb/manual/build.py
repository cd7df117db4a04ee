"""Build the manual into FOLDER/manual, unless it is up to date there. A broken link is an error."""

from __future__ import annotations

import argparse
import fcntl
import logging
import os
from hashlib import sha256
from pathlib import Path
from typing import Final

from consensus import project

HERE: Final = Path(__file__).parent
STAMP: Final = ".sources"
"""Holds a digest of the sources once the build is whole. MkDocs spares it when it empties the folder."""


def build(out: Path, *, strict: bool) -> None:
    out.mkdir(parents=True, exist_ok=True)
    if any(out.iterdir()) and not (out / STAMP).exists():
        raise SystemExit(f"manual: {out} holds other files than a manual. Move them away.")
    with (out / STAMP).open("a+", encoding="ascii") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)  # the build of a site that was killed may still be running
        stamp.seek(0)
        digest = _digest_of_sources()
        if stamp.read() != digest or not (out / "index.html").exists():
            stamp.truncate(0)
            _run_mkdocs(out, strict)
            stamp.write(digest)


def _digest_of_sources() -> str:
    files = [*project.folder().glob("*.md"), *project.folder().glob("docs/**/*.*"), *HERE.glob("*.*")]
    files += HERE.parents[1].glob("consensus/**/*.py")
    return sha256(b"".join(file.read_bytes() for file in sorted(files) if file.is_file())).hexdigest()


def _run_mkdocs(out: Path, strict: bool) -> None:
    os.environ["NO_MKDOCS_2_WARNING"] = "true"  # pyproject.toml excludes that version
    # Imported here, so that a manual which is up to date opens at once.
    from mkdocs.commands.build import build as build_site
    from mkdocs.config import load_config

    logging.basicConfig(format="manual: %(message)s")
    docs = project.folder() / "docs"
    config = load_config(str(HERE / "mkdocs.yml"), docs_dir=str(docs), site_dir=str(out), strict=strict)
    config.plugins.on_startup(command="build", dirty=False)
    build_site(config)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    parser.add_argument("--lenient", action="store_true", help="only warn of a broken link")
    options = parser.parse_args()
    build(options.folder.resolve() / "manual", strict=not options.lenient)


if __name__ == "__main__":
    main()
