"""A real bank with two sites, started as docs/howto/hosts.md says, and the ways in which callers reach it."""

import os
import re
import secrets
import sqlite3
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import requests
from msgspec.structs import replace

from consensus.supervisor import ports
from consensus.verification.nemesis.site import HOST, SiteProcess
from tests.process import scaleout
from tests.process.served import WAIT_S
from tests.process.small_bank import small_topology
from tests.process.table.world import ACCOUNTS, BALANCE, PatientBank, World, eventually

PASSWORD = "tulip-harbour-91"


class Visitor(NamedTuple):
    """One user at one address, with a token for programs and the cookies of a browser."""

    url: str
    token: str
    cookies: dict[str, str]

    def request(self, method: str, path: str, **options: Any) -> requests.Response:
        with requests.Session() as session:
            session.trust_env = False
            return session.request(method, self.url + path, allow_redirects=False, timeout=WAIT_S, **options)

    def rest(self, path: str, body: Any, key: str) -> requests.Response:
        headers = {"Authorization": f"Token {self.token}", "Idempotency-Key": key}
        return self.request("POST", f"/api/{path}", json=body, headers=headers)

    def page(self, path: str) -> requests.Response:
        return self.request("GET", path, cookies=self.cookies)

    def form(self, path: str, files: Any = None, **fields: Any) -> requests.Response:
        fields["csrfmiddlewaretoken"] = next(value for name, value in self.cookies.items() if "csrf" in name)
        return self.request("POST", path, data=fields, files=files, cookies=self.cookies)

    def keep_cookies(self, response: requests.Response) -> None:
        self.cookies.update(response.cookies.get_dict())


def sign_in(url: str, token: str) -> Visitor:
    visitor = Visitor(url, token, {})
    for path in (f"/?token={token}", "/transactions/"):
        visitor.keep_cookies(visitor.page(path))
    return visitor


def add_operator(admin: Visitor, name: str) -> Visitor:
    admin.form("/people/", username=name, password1=PASSWORD, password2=PASSWORD, role="operator")
    return _with_token(admin.url, name)


def let_in(admin: Visitor, name: str) -> Visitor:
    """Make an operator of a user whom a restore has brought back."""
    forms = admin.page("/people/").text.split("<form")
    [path] = [re.findall(r'action="(.*?)"', form)[0] for form in forms if f'Role of {name}"' in form]
    admin.form(path, role="operator", password=PASSWORD)
    return _with_token(admin.url, name)


def _with_token(url: str, name: str) -> Visitor:
    person = Visitor(url, "", {})
    person.keep_cookies(person.page("/sign-in/"))
    person.keep_cookies(person.form("/sign-in/", username=name, password=PASSWORD))
    [token] = set(re.findall(r"person-[\w-]{20,}", person.form("/tokens/", name="payroll", days=30).text))
    return person._replace(token=token)


@contextmanager
def losing_answers(visitor: Visitor) -> Iterator[Visitor]:
    """Puts a proxy before the site. It passes every request on, but not the answer to one that can pay."""

    class Relay(BaseHTTPRequestHandler):
        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with closing(HTTPConnection(urlsplit(visitor.url).netloc, timeout=WAIT_S)) as site:
                site.request(self.command, self.path, body, dict(self.headers))
                answer = site.getresponse()
                data = answer.read()
            only_previews = self.path == "/transactions/bulk/" or "/loaded/" in self.path
            if self.command == "GET" or only_previews:
                self.answer(answer.status, answer.getheaders(), data)
            elif (request := (self.path, body)) in seen:
                self.answer(503, [], b'{"reason": "unavailable", "detail": "nothing was done"}')
            else:  # it hangs up
                seen.add(request)

        def answer(self, status: int, headers: list[tuple[str, str]], data: bytes) -> None:
            with suppress(ConnectionError):  # the caller's deadline has passed
                self.send_response(status)
                for name, value in headers:
                    if name.lower() != "transfer-encoding":
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_POST = relay

        def log_message(self, *_: Any) -> None:
            pass

    class Proxy(ThreadingHTTPServer):
        daemon_threads = False  # so closing it waits for the requests that it has passed on
        request_queue_size = 64

    seen: set[tuple[str, bytes]] = set()
    with Proxy((HOST, 0), Relay) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,)).start()
        try:
            yield visitor._replace(url=f"http://{HOST}:{proxy.server_port}")
        finally:
            proxy.shutdown()


class Stage(NamedTuple):
    """``database`` is the URL of the one that both sites share; without it, each has its own."""

    world: World
    first: Visitor
    second: Visitor
    database: str

    def execute(self, *statements: str) -> list[Any]:
        """In one transaction of the first site's database. Returns the rows of the last."""
        if self.database:
            import psycopg

            connection: Any = psycopg.connect(self.database)
        else:
            connection = sqlite3.connect(self.world.site.database, timeout=WAIT_S)
        with closing(connection), connection:
            *_, cursor = map(connection.execute, statements)
            return list(cursor.fetchall()) if cursor.description else []

    def copy_ledger(self, *, is_empty: bool = False) -> str:
        """Copy what the site knows of payments, within its database. The users stay signed in that way."""
        copy, rows = f"copy{secrets.token_hex(4)}", "FALSE" if is_empty else "TRUE"
        self.execute(*(f"CREATE TABLE {copy}_{t} AS SELECT * FROM {t} WHERE {rows}" for t in self._ledger()))
        return copy

    def put_back(self, copy: str) -> None:
        tables = self._ledger()
        inserts = (f"INSERT INTO {table} SELECT * FROM {copy}_{table}" for table in tables)
        self.execute(*(f"DELETE FROM {table}" for table in tables), *inserts)

    def _ledger(self) -> list[str]:
        in_sqlite = "SELECT name FROM sqlite_master WHERE type = 'table'"
        names = self.execute("SELECT tablename FROM pg_tables" if self.database else in_sqlite)
        return [name for (name,) in names if name.startswith("ledger_")]


def use_postgres(site: SiteProcess, database: str) -> None:
    site._child.env |= {
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.scaleout",
        "PAXOS_BANK_DATABASE": database,
    }


def _site(bank: PatientBank, port: int, folder: Path, database: str) -> SiteProcess:
    site = SiteProcess(bank, port)
    options = ["--topology", bank.folder.topology_path, "--data-dir", folder, "--port", str(port)]
    site._child.command = [sys.executable, "manage.py", "site", *map(os.fspath, options)]
    if database:
        use_postgres(site, database)
    return site


@asynccontextmanager
async def running_stage(folder: Path, *, has_postgres: bool) -> AsyncIterator[Stage]:
    topology = small_topology(2, 1, ACCOUNTS, BALANCE)
    *site_ports, database_port = ports.free_ports(3)
    urls = tuple(f"http://{HOST}:{port}" for port in site_ports)
    async with AsyncExitStack() as stack:
        database = stack.enter_context(scaleout.postgres(database_port))[1] if has_postgres else ""
        bank = await stack.enter_async_context(PatientBank(replace(topology, sites=urls), folder / "bank"))
        sites, visitors = [], []
        for url, port, data in zip(urls, site_ports, (bank.data_dir, folder / "second"), strict=True):
            sites.append(_site(bank, port, data, database))
            stack.push_async_callback(sites[-1].stop)
            await sites[-1].start()
            visitors.append(sign_in(url, (data / "token").read_text().strip()))

        async def check_ready() -> None:
            assert all(visitor.page("/api/health/ready/").ok for visitor in visitors)

        await eventually(check_ready)
        yield Stage(World(bank, sites[0], None), *visitors, database)
