"""Finds the files that come with the bank: templates, static files, the default topology, test sets.

In a checkout they are at the top level, next to the Python packages. In an installed package they are in
``bankweb/project``. In both cases the folder has a ``manage.py``, which the site and the commands use to
start processes.
"""

import os
import re
import shlex
import sys
from pathlib import Path
from typing import Final

_PACKAGE_PARENT: Final = Path(__file__).resolve().parents[1]
_IS_CHECKOUT: Final = (_PACKAGE_PARENT / "manage.py").exists()
_HAS_PROGRAM: Final = not _IS_CHECKOUT or Path(sys.argv[0]).name == "paxos-bank"
"""Whether the program ``paxos-bank`` is known to be installed, so that hints may name it.

In a checkout, that is known only if this process was started under that name.
"""

START_COMMAND: Final = "paxos-bank" if _HAS_PROGRAM else "make run"
"""The command that starts a bank."""


def folder() -> Path:
    """The folder that holds ``manage.py``, ``templates``, ``static``, ``config`` and ``testcases``."""
    return _PACKAGE_PARENT if _IS_CHECKOUT else _PACKAGE_PARENT / "bankweb" / "project"


def version() -> str:
    """The release of Paxos Bank. A checkout may not be installed, so there it is read from pyproject.toml."""
    import tomllib
    from importlib import metadata

    if _IS_CHECKOUT:
        return str(tomllib.loads((folder() / "pyproject.toml").read_text("utf-8"))["project"]["version"])
    return metadata.version("paxos-bank")


def command(words: str = "") -> str:
    """The command line that a user types to run a subcommand. ``words`` is the subcommand with its arguments.

    ``command("verify")`` returns ``paxos-bank verify``. In a checkout, unless this process was started as
    ``paxos-bank``, it returns ``python manage.py verify``.
    """
    program = "paxos-bank" if _HAS_PROGRAM else "python manage.py"
    return f"{program} {words}".rstrip()


def shell_word(word: str | Path) -> str:
    """Quote ``word`` for a shell. Bytes that are not UTF-8 cannot be printed, so ``printf`` makes them."""
    data = os.fsencode(word)
    try:
        return shlex.quote(data.decode())
    except UnicodeDecodeError:
        escaped = re.sub(rb"[^\w/.]", lambda byte: b"\\%03o" % byte[0][0], data)
        return f"\"$(printf '{escaped.decode()}')\""


def shell_path(path: str | Path) -> str:
    """A path for a printed command. A shell takes it as one word, and a program never as an option."""
    return shell_word(f"./{path}" if str(path).startswith("-") else path)
