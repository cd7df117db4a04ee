"""Runs PostgreSQL and nginx on the loopback interface, for tests of the Django settings ``scaleout``."""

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

DEPLOY_GUIDE = ROOT / "docs" / "howto" / "deploy.md"
AT_ROOT = "    location / {\n        proxy_pass http://127.0.0.1:8000;"
PASSWORD = "p@ss:/?w+o#rd"


def is_port_open(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


def create_certificate(folder: Path) -> Path:
    """Create a self-signed certificate for localhost and return its path. The key is ``folder/key.pem``."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
    )
    name_options = ["-addext", "subjectAltName=DNS:localhost"]
    file_options = ["-keyout", str(folder / "key.pem"), "-out", str(folder / "cert.pem")]
    subprocess.run([*command.split(), *name_options, *file_options], check=True, capture_output=True)
    return folder / "cert.pem"


class Postgres:
    """A PostgreSQL server that accepts only connections that use both TLS and a password."""

    def __init__(self, folder: Path, port: int) -> None:
        self.port = port
        self._data_dir = folder / "data"
        # PostgreSQL refuses to run as root, so root runs it as the user postgres.
        self._run_as_prefix = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        if os.getuid() != 0:
            self._run_as_prefix = []
        self._folder = folder

    def create_and_start(self) -> None:
        (self._folder / "password").write_text(PASSWORD, encoding="utf-8")
        create_certificate(self._folder)
        if self._run_as_prefix:
            for path in (self._folder, *self._folder.iterdir()):
                shutil.chown(path, "postgres")
        password_option = f"--pwfile={self._folder / 'password'}"
        self._run(
            "initdb", "-D", self._data_dir, "-U", "bank", "-A", "scram-sha-256", password_option, "--no-sync"
        )
        config_lines = [
            f"port = {self.port}",
            "listen_addresses = '127.0.0.1'",
            f"unix_socket_directories = '{self._folder}'",
            "ssl = on",
            f"ssl_cert_file = '{self._folder / 'cert.pem'}'",
            f"ssl_key_file = '{self._folder / 'key.pem'}'",
        ]
        with (self._data_dir / "postgresql.conf").open("a", encoding="utf-8") as file:
            file.write("\n".join(config_lines) + "\n")
        access_rule = "hostssl all all 127.0.0.1/32 scram-sha-256\n"
        (self._data_dir / "pg_hba.conf").write_text(access_rule, encoding="utf-8")
        self.pg_ctl("start")

    def pg_ctl(self, command: str) -> None:
        self._run("pg_ctl", "-D", self._data_dir, "-l", self._folder / "log", "-m", "fast", "-w", command)

    def _run(self, program: str, *arguments: str | Path) -> None:
        command = [*self._run_as_prefix, str(postgres_bin_folder() / program), *map(str, arguments)]
        # The server that pg_ctl starts inherits stdout and keeps it open, so reading it would block.
        subprocess.run(command, check=True, cwd="/", stdout=subprocess.DEVNULL)


@contextmanager
def postgres(port: int) -> Iterator[tuple[Postgres, str]]:
    """Run a server until the block ends. Yields the server and the database URL for the site."""
    folder = Path(tempfile.mkdtemp(prefix="paxos-bank-site-"))
    folder.chmod(0o755)
    server = Postgres(folder, port)
    try:
        server.create_and_start()
        tls_query = f"sslmode=verify-full&sslrootcert={folder / 'cert.pem'}"
        # The URL contains PASSWORD, percent-encoded as far as libpq needs it.
        yield server, f"postgresql://bank:p%40ss%3A%2F%3Fw+o#rd@localhost:{port}/postgres?{tls_query}"
    finally:
        with suppress(subprocess.CalledProcessError):
            server.pg_ctl("stop")
        shutil.rmtree(folder)


class Nginx:
    """nginx with the configuration from the deployment guide, but with local ports and file paths."""

    def __init__(
        self, folder: Path, port: int, site_port: int, location: str = AT_ROOT, *, has_tls: bool = True
    ) -> None:
        self.port = port
        self.access_log = folder / "access.log"
        self.certificate = create_certificate(folder)
        text = DEPLOY_GUIDE.read_text(encoding="utf-8")
        [server_block] = re.findall(r"```nginx\n(.*?)```", text, re.DOTALL)
        for guide_text, test_text in (
            (AT_ROOT, location),
            ("listen 443 ssl", f"listen 127.0.0.1:{port} {'ssl' if has_tls else ''}"),
            ("bank.example", "localhost"),
            ("/etc/ssl/bank.pem", str(self.certificate)),
            ("/etc/ssl/bank.key", str(folder / "key.pem")),
            ("/var/log/nginx/bank.log", str(self.access_log)),
            ("127.0.0.1:8000", f"127.0.0.1:{site_port}"),
        ):
            assert guide_text in server_block, guide_text
            server_block = server_block.replace(guide_text, test_text)
        user_directive = "user root;" if os.getuid() == 0 else ""
        main_directives = (
            f"{user_directive} pid {folder}/pid; daemon off; error_log {folder}/error.log; events {{}}"
        )
        http_directives = (
            f"access_log off; client_body_temp_path {folder}/body; proxy_temp_path {folder}/proxy;"
        )
        configuration = folder / "nginx.conf"
        configuration.write_text(
            f"{main_directives}\nhttp {{ {http_directives}\n{server_block} }}\n", encoding="utf-8"
        )
        self._command = ["nginx", "-p", str(folder), "-e", f"{folder}/error.log", "-c", str(configuration)]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(self._command)
        until(lambda: is_port_open(self.port), "nginx listens")

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(30)
