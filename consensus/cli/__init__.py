"""The commands of ``paxos-bank`` and ``manage.py``: one module for each, or a package with a module ``main``.

Such a module has ``add_arguments(parser)`` and ``main(options)``, which returns the exit status. Its
docstring is the command's help. ``run``, ``site`` and ``node`` become the processes of a bank, and are in
``bankweb/cli/management/commands/``.
"""

from typing import Final

SHARED: Final = ("common", "shell")
"""The subpackages of ``consensus.cli`` that hold shared code, and are not commands themselves."""
