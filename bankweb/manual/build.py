"""Build the manual into FOLDER/manual, unless it is up to date there. A broken link is an error.

An installed package has no generator, so it copies the pages that it came with.
"""

import argparse
import fcntl
import json
import shutil
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bankweb.manual import pages
from consensus import project
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

HERE: Final = Path(__file__).parent
SHIPPED: Final = HERE.parent / "project" / "manual"
"""The finished pages of an installed package. A checkout has no such folder."""
STAMP: Final = ".sources"
"""The file in a built manual that holds a digest of its sources. The digest is written after the build."""


def build(out: Path, *, strict: bool) -> None:
    out.mkdir(parents=True, exist_ok=True)
    if any(out.iterdir()) and not (out / STAMP).exists():
        raise SystemExit(f"manual: {out} holds other files than a manual. Move them away.")
    with (out / STAMP).open("a+", encoding="ascii") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)  # another build may be running
        stamp.seek(0)
        digest = (SHIPPED / STAMP).read_text("ascii") if SHIPPED.exists() else _digest_of_sources()
        if stamp.read() != digest or not (out / "index.html").exists():
            stamp.truncate(0)
            _empty(out)
            if SHIPPED.exists():
                _copy_pages(SHIPPED, out)
            else:
                _generate(out, strict)
            stamp.write(digest)


def _digest_of_sources() -> str:
    files = [*project.folder().glob("*.md"), *project.folder().glob("docs/**/*.*"), *HERE.glob("*.*")]
    files += HERE.parents[1].glob("consensus/**/*.py")
    return sha256(b"".join(file.read_bytes() for file in sorted(files) if file.is_file())).hexdigest()


def _generate(out: Path, strict: bool) -> None:
    # Inside ``out``, the next build deletes what a killed one has left.
    with TemporaryDirectory(prefix="draft-", dir=out) as scratch:
        pages.write(Path(scratch, "docs"))
        config = Path(scratch, "zensical.yml")
        navigation = json.dumps(pages.navigation())
        config.write_text(f"{(HERE / config.name).read_text('utf-8')}\nnav: {navigation}\n", "utf-8")
        command = [sys.executable, "-m", "zensical", "build", "--config-file", str(config)]
        if strict:
            command.append("--strict")
        hook = make_die_with_parent_hook()
        if status := subprocess.run(command, cwd=project.folder(), check=False, preexec_fn=hook).returncode:
            raise SystemExit(status)  # the site shows the last line of the errors, which Zensical has written
        _copy_pages(Path(scratch, "site"), out)


def _empty(out: Path) -> None:
    for old in out.iterdir():
        if old.is_dir():
            shutil.rmtree(old)
        elif old.name != STAMP:
            old.unlink()


def _copy_pages(source: Path, out: Path) -> None:
    shutil.copytree(source, out, dirs_exist_ok=True, ignore=shutil.ignore_patterns(STAMP))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    parser.add_argument("--lenient", action="store_true", help="only warn of a broken link")
    options = parser.parse_args()
    build(options.folder.resolve() / "manual", strict=not options.lenient)


if __name__ == "__main__":
    main()
