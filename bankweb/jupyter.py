"""Starts the bank from JupyterLab's launcher.

``jupyter-server-proxy`` finds :func:`server` through an entry point of the package, and runs this module at
the first click. Other users of the machine could steal the bank's token from a command line, or by listening
on the site's TCP port before the site does. So the proxy sends the token only in a header, through a Unix
socket in a private folder.
"""

import os
import signal
import sys
from pathlib import Path
from typing import Any, Final

from bankweb import program
from consensus import project
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.process_lifetime import die_with_parent

NAME: Final = "paxos-bank"
"""The name under which ``jupyter-server-proxy`` knows the bank. It is the end of the site's URL prefix."""
START_TIMEOUT_S: Final = 180.0
"""How long JupyterLab waits for the bank to start.

It is long because a whole class may start banks at once.
"""


def server() -> dict[str, Any]:
    """The configuration for ``jupyter-server-proxy``, which fills in the placeholders in braces."""
    return {
        "command": [sys.executable, "-P", "-m", __name__, "{unix_socket}"],
        "environment": {"PAXOS_BANK_PREFIX": "{base_url}" + NAME},
        "unix_socket": True,
        "absolute_url": False,  # or the proxy would encode the % in a user's name once more
        "timeout": START_TIMEOUT_S,
        "request_headers_override": _sign_in_header,
        "launcher_entry": {
            "title": "Paxos Bank",
            "icon_path": str(project.folder() / "static" / "favicon.svg"),
        },
    }


def _data_folder() -> DataFolder:
    user_data = Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local" / "share")
    return DataFolder(Path(os.environ.get("PAXOS_BANK_DATA") or user_data / NAME))


def _sign_in_header() -> dict[str, str]:
    """The header with the bank's token, which the proxy adds to every request to sign the user in.

    The header is ``Bank-Sign-In`` rather than ``Authorization``, which would exempt a request from the CSRF
    check. Since the proxy adds it to all requests, any website could then send forms in the user's name.
    """
    token = os.environ.get("PAXOS_BANK_TOKEN") or _data_folder().secret("token")
    return {"Bank-Sign-In": token.replace("{", "{{").replace("}", "}}")}


def _run_bank(socket_path: str) -> None:
    die_with_parent(os.getppid(), signal.SIGTERM)  # Jupyter's "Shut Down" does not stop what it has started
    folder = _data_folder()
    folder.make()
    # The bank prints its token, and others may read Jupyter's log. Errors still go there.
    log_path = folder.log_path("runbank")
    log_path.parent.mkdir(exist_ok=True)
    os.dup2(os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), sys.stdout.fileno())
    [port] = ports.free_ports(1)
    os.environ.setdefault("PAXOS_BANK_HOSTS", "*")  # Jupyter checks the name under which it was reached
    os.environ.setdefault("PAXOS_BANK_SNIPPET_ORIGIN", f"http://127.0.0.1:{port}")
    options = ["--no-open", "--port", str(port), "--socket", socket_path, "--data-dir", str(folder.path)]
    program.execute([NAME, "runbank", *options])


if __name__ == "__main__":
    _run_bank(sys.argv[1])
