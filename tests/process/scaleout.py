"""PostgreSQL and nginx for the site's settings ``scaleout``: instances of a test, on loopback."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from consensus.benchmark.engines.missing import postgres_bin_folder
from tests.process.served import ROOT, until

GUIDE = ROOT / "docs" / "howto" / "deploy.md"
PASSWORD = "p@ss:/?word"


def is_open(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


def certificate(folder: Path) -> Path:
    """A certificate for localhost that vouches for itself; its key is ``key.pem`` beside it."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
    )
    names = ["-addext", "subjectAltName=DNS:localhost"]
    files = ["-keyout", str(folder / "key.pem"), "-out", str(folder / "cert.pem")]
    subprocess.run([*command.split(), *names, *files], check=True, capture_output=True)
    return folder / "cert.pem"


class Postgres:
    """A server that takes connections with TLS and a password only."""

    def __init__(self, folder: Path, port: int) -> None:
        self.port = port
        self._data = folder / "data"
        # PostgreSQL refuses to run as root.
        self._user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        if os.getuid():
            self._user = []
        self._folder = folder

    def begin(self) -> None:
        (self._folder / "password").write_text(PASSWORD, encoding="utf-8")
        certificate(self._folder)
        if self._user:
            for path in (self._folder, *self._folder.iterdir()):
                shutil.chown(path, "postgres")
        secret = f"--pwfile={self._folder / 'password'}"
        self._run("initdb", "-D", self._data, "-U", "bank", "-A", "scram-sha-256", secret, "--no-sync")
        lines = [
            f"port = {self.port}",
            "listen_addresses = '127.0.0.1'",
            f"unix_socket_directories = '{self._folder}'",
            "ssl = on",
            f"ssl_cert_file = '{self._folder / 'cert.pem'}'",
            f"ssl_key_file = '{self._folder / 'key.pem'}'",
        ]
        with (self._data / "postgresql.conf").open("a", encoding="utf-8") as file:
            file.write("\n".join(lines) + "\n")
        access = "hostssl all all 127.0.0.1/32 scram-sha-256\n"
        (self._data / "pg_hba.conf").write_text(access, encoding="utf-8")
        self.do("start")

    def do(self, command: str) -> None:
        self._run("pg_ctl", "-D", self._data, "-l", self._folder / "log", "-m", "fast", "-w", command)

    def _run(self, program: str, *arguments: str | Path) -> None:
        command = [*self._user, str(postgres_bin_folder() / program), *map(str, arguments)]
        # What pg_ctl starts keeps its output open, so none is read.
        subprocess.run(command, check=True, cwd="/", stdout=subprocess.DEVNULL)


@contextmanager
def postgres(port: int) -> Iterator[tuple[Postgres, str]]:
    """A running server, and its URL for the site."""
    folder = Path(tempfile.mkdtemp(prefix="paxos-bank-site-"))
    folder.chmod(0o755)
    server = Postgres(folder, port)
    try:
        server.begin()
        tls = f"sslmode=verify-full&sslrootcert={folder / 'cert.pem'}"
        yield server, f"postgresql://bank:p%40ss%3A%2F%3Fword@localhost:{port}/postgres?{tls}"
    finally:
        with suppress(subprocess.CalledProcessError):
            server.do("stop")
        shutil.rmtree(folder)


class Nginx:
    """nginx with the configuration of the guide, on other ports."""

    def __init__(self, folder: Path, port: int, site_port: int) -> None:
        self.port = port
        self.certificate = certificate(folder)
        text = GUIDE.read_text(encoding="utf-8")
        [server] = re.findall(r"```nginx\n(.*?)```", text, re.DOTALL)
        for there, here in (
            ("listen 443 ssl", f"listen 127.0.0.1:{port} ssl"),
            ("bank.example", "localhost"),
            ("/etc/ssl/bank.pem", str(self.certificate)),
            ("/etc/ssl/bank.key", str(folder / "key.pem")),
            ("127.0.0.1:8000", f"127.0.0.1:{site_port}"),
        ):
            assert there in server, there
            server = server.replace(there, here)
        user = "user root;" if os.getuid() == 0 else ""
        around = f"{user} pid {folder}/pid; daemon off; error_log {folder}/error.log; events {{}}"
        temporary = f"access_log off; client_body_temp_path {folder}/body; proxy_temp_path {folder}/proxy;"
        configuration = folder / "nginx.conf"
        configuration.write_text(f"{around}\nhttp {{ {temporary}\n{server} }}\n", encoding="utf-8")
        self._command = ["nginx", "-p", str(folder), "-e", f"{folder}/error.log", "-c", str(configuration)]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(self._command)
        until(lambda: is_open(self.port), "nginx listens")

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(30)
