"""Starts the bank from JupyterLab's launcher.

``jupyter-server-proxy`` finds :func:`server` through an entry point of the package, and runs this module at
the first click. Other users of the machine could steal the bank's token from a command line, or by listening
on the site's TCP port before the site does. So the proxy sends the token only in a header, through a Unix
socket in a private folder.

The proxy restarts a process that fails, at once and for ever, and never one that exits with 0. So this
process waits for a click before it starts the bank, and exits with 1 whenever the bank has stopped. The
proxy's socket is a symbolic link, first to the :class:`_Launcher` and then to the site.
"""

import importlib
import os
import signal
import sys
import threading
import traceback
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Any, Final

from bankweb import program
from consensus import project
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.process_lifetime import die_with_parent

NAME: Final = "paxos-bank"
"""The name under which ``jupyter-server-proxy`` knows the bank. It is the end of the site's URL prefix."""
START_TIMEOUT_S: Final = 180.0
"""How long JupyterLab waits for this process. It is long because a whole class may start at once."""
DOWNLOAD_BYTES_MAX: Final = 512 << 20
"""As much as Jupyter accepts in an upload."""


def server() -> dict[str, Any]:
    """The configuration for ``jupyter-server-proxy``, which fills in the placeholders in braces."""
    # The proxy's HTTP client stops at 100 MiB, less than a recording may have, and has no setting for it.
    proxy: Any = importlib.import_module("jupyter_server_proxy.handlers")
    proxy.SimpleAsyncHTTPClient = partial(proxy.SimpleAsyncHTTPClient, max_buffer_size=DOWNLOAD_BYTES_MAX)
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


class _Launcher(ThreadingUnixStreamServer):
    """Answers the proxy until the site listens."""

    def __init__(self, link: Path) -> None:
        self.link, self.site_socket = link, link.with_name("site")
        self.log_path = _data_folder().log_path("runbank")
        self.clicked, self.stopped = threading.Event(), threading.Event()
        own_socket = link.with_name("launcher")
        for left_behind in (own_socket, self.site_socket):
            left_behind.unlink(missing_ok=True)
        super().__init__(str(own_socket), _Click)
        self.send_proxy_to(own_socket)

    def send_proxy_to(self, socket: Path) -> None:
        new_link = self.link.with_name(f"link-{threading.get_ident()}")
        new_link.symlink_to(socket)
        new_link.replace(self.link)


class _Click(BaseHTTPRequestHandler):
    server: _Launcher

    def do_GET(self) -> None:
        """Start the bank and lead to it, or show why it has refused. A tab left open starts nothing."""
        opens_page = self.headers.get("Sec-Fetch-Mode", "navigate") == "navigate"
        is_from_user = "Bank-Sign-In" in self.headers  # the proxy's own probe lacks it
        if not (opens_page and is_from_user) or "Upgrade" in self.headers:
            return self._refuse("The bank has stopped. Reload the page to start it.")
        self.server.clicked.set()
        while not self.server.site_socket.exists():
            if self.server.stopped.wait(0.1):
                log = self.server.log_path.read_text(encoding="utf-8", errors="replace")
                return self._refuse(f"The bank did not start.\n\n{log}\nReload the page to try again.")
        self.server.send_proxy_to(self.server.site_socket)
        self.send_response_only(HTTPStatus.SEE_OTHER)
        self.send_header("Location", self.path)
        return self.end_headers()

    def _refuse(self, text: str) -> None:
        self.send_response_only(HTTPStatus.SERVICE_UNAVAILABLE)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())


def _run_bank(socket: Path, log_path: Path) -> None:
    folder = _data_folder()
    folder.make()
    # The bank prints its token, and others may read Jupyter's log.
    log_path.parent.mkdir(exist_ok=True)
    log = os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    for stream in (sys.stdout, sys.stderr):
        os.dup2(log, stream.fileno())
    [port] = ports.free_ports(1)
    os.environ.setdefault("PAXOS_BANK_HOSTS", "*")  # Jupyter checks the name under which it was reached
    os.environ.setdefault("PAXOS_BANK_SNIPPET_ORIGIN", f"http://127.0.0.1:{port}")
    options = ["--no-open", "--port", str(port), "--socket", str(socket), "--data-dir", str(folder.path)]
    program.execute([NAME, "runbank", *options])


def _main(link: Path) -> None:
    die_with_parent(os.getppid(), signal.SIGTERM)  # Jupyter's "Shut Down" does not stop what it has started
    with _Launcher(link) as launcher:
        threading.Thread(target=launcher.serve_forever, daemon=True).start()
        launcher.clicked.wait()
        try:
            _run_bank(launcher.site_socket, launcher.log_path)
        except Exception:  # a click waits for the cause
            traceback.print_exc()
        finally:
            launcher.stopped.set()
            launcher.shutdown()
    sys.exit(1)


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
