"""Copies the site's *books* (idempotency keys, references and paid files) into a backup, and back.

The site itself exports and merges them (:mod:`bankweb.ledger.books`), so its database may be of any kind and
on any host. This module only passes them on as lines (*chunks*), of which one at a time is in memory.
"""

import asyncio
import http.client
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from http import HTTPStatus
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlencode, urlsplit

import msgspec

from consensus.net import control, sockets
from consensus.protocol.topology import Topology
from consensus.supervisor.backup_archive import Archive, Draft
from consensus.supervisor.folder import DataFolder

PATH: Final = "/books/"
NEXT_HEADER: Final = "Next-Cursor"
HEAD_MEMBER: Final = "site/head.json"
CHUNKS_MEMBER: Final = "site/chunks.jsonl"
END_MEMBER: Final = "site/end.json"
"""The file in a backup that marks the site's records as complete.

It is missing if the site failed before it had sent them all.
"""
_DATABASE_FILE: Final = "site.sqlite3"
PATIENCE_S: Final = 10.0
"""How long a failing request to the site is retried. A site that the supervisor restarts is back by then."""
RETRY_S: Final = 0.25
ANSWER_TIMEOUT_S: Final = 60.0
REPORT_EVERY_S: Final = 2.0
LOST_KEYS_REMEDY: Final = (
    "Add them from a backup that has them, with `restore FILE --only-keys`, or let an admin accept the loss "
    "on the site's page /lost-keys/"
)

type Report = Callable[[str], None]


class SiteError(Exception):
    """No site has answered as asked; the text says why."""


class _Answer(NamedTuple):
    data: bytes
    next_cursor: str


class Merged(msgspec.Struct):
    """The site's answer after it has merged one chunk of a backup's records into its database.

    ``has_disputes`` says that the backup and the site disagree about some idempotency keys. Only the restored
    bank can settle that, so the chunk must be sent again after the restore.
    """

    has_disputes: bool
    added_people: list[str]


class Site:
    """An HTTP client for the bank's site.

    If the bank has several sites, it uses the first that answers the request with success.
    """

    def __init__(self, topology: Topology, secret: str, folder: Path | None) -> None:
        self._certificates, self._secret = topology.tls, secret
        self._urls = list(topology.sites)
        if folder is not None and (url_path := DataFolder(folder).url_path).exists():
            announced = urlsplit(url_path.read_text(encoding="utf-8").strip())
            self._urls.insert(0, f"{announced.scheme}://{announced.netloc}")  # without its token
        self.exists = bool(self._urls) or (folder is not None and (folder / _DATABASE_FILE).exists())
        """False for a bank that has never had a site, such as a shell's."""

    async def ask(self, body: bytes | None = None, **query: str | int) -> _Answer:
        """Send a request to the sites in turn, until one answers. Raises SiteError if none does in time.

        Every request is safe to repeat, so a failure of the site does no harm.
        """
        deadline_s = time.monotonic() + PATIENCE_S
        while True:
            failures, may_pass = [], False
            for url in self._urls:
                try:
                    status, answer = await asyncio.to_thread(self._request, url, body, urlencode(query))
                except (OSError, http.client.HTTPException) as error:
                    failures.append(f"{url} cannot be reached ({error})")
                    may_pass = True
                    continue
                if status == HTTPStatus.OK:
                    self._urls.sort(key=url.__ne__)
                    return answer
                failures.append(f"{url} answers {status} ({answer.data.decode(errors='replace')})")
                may_pass |= status >= HTTPStatus.INTERNAL_SERVER_ERROR
            if not may_pass or time.monotonic() > deadline_s:
                raise SiteError("; ".join(failures) or "the site does not run")
            await asyncio.sleep(RETRY_S)

    def _request(self, url: str, body: bytes | None, query: str) -> tuple[int, _Answer]:
        target = control.site_target(url, self._certificates)
        connection: http.client.HTTPConnection
        if target.tls is not None:
            connection = http.client.HTTPSConnection(
                target.host, target.port, timeout=ANSWER_TIMEOUT_S, context=target.tls
            )
        elif self._certificates and not sockets.is_local(target.host):
            raise OSError("without https, it would get the secret in plain text")
        else:
            connection = http.client.HTTPConnection(target.host, target.port, timeout=ANSWER_TIMEOUT_S)
        path = f"{target.path.removesuffix(control.WORKER_PATH)}{PATH}?{query}"
        headers = {"Authorization": f"Bearer {self._secret}", "Content-Type": "application/jsonl"}
        with closing(connection):
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            data, following = response.read(), response.getheader(NEXT_HEADER)
        if following is None:  # a proxy's page, or that of another program
            status = HTTPStatus.NOT_FOUND if response.status == HTTPStatus.OK else response.status
            return status, _Answer(b"this is not the answer of a site of this release", "")
        return response.status, _Answer(data, following)


def _throttled(report: Report) -> Report:
    due_s = time.monotonic() + REPORT_EVERY_S

    def report_if_due(line: str) -> None:
        nonlocal due_s
        if time.monotonic() >= due_s:
            due_s = time.monotonic() + REPORT_EVERY_S
            report(line)

    return report_if_due


async def save(site: Site, draft: Draft, report: Report) -> None:
    """Add the site's books to ``draft``. Call this after the cut.

    After a SiteError, the draft has the chunks that had arrived, or none.
    """
    report("The site sends its keys, references and paid files.")
    end, head = await site.ask(cursor="end"), await site.ask(cursor="head")
    draft.add(HEAD_MEMBER, head.data)
    progress, size, cursor = _throttled(report), 0, ""
    with draft.member(CHUNKS_MEMBER) as append:
        while True:
            chunk, cursor = await site.ask(cursor=cursor)
            await asyncio.to_thread(append, chunk + b"\n")
            size += len(chunk)
            progress(f"The site has sent {size / 1e6:,.0f} MB.")
            if not cursor:
                break
    draft.add(END_MEMBER, end.data)


async def has_lost_keys(site: Site) -> bool:
    """Whether the site's database has lost idempotency keys of payments that the bank has made.

    Raises SiteError.
    """
    return msgspec.json.decode((await site.ask(cursor="lost")).data, type=bool)


class Restoration:
    """Sends the site's records in the backup ``archive`` back to the site. The methods raise SiteError.

    Call :meth:`add` before the nodes are restored. Otherwise a crash could leave a restored payment without
    its idempotency key, and a retry would pay it again.
    """

    def __init__(self, site: Site, archive: Archive, report: Report) -> None:
        self._site, self._archive, self._report = site, archive, report
        self._disputed: set[int] = set()
        self.added_people: list[str] = []

    async def add(self) -> None:
        self._report("The site receives the keys, references and paid files.")
        await self._send(self._chunks(None), incarnation=0)

    async def conclude(self, incarnation: int) -> None:
        """Resend the chunks of records whose idempotency keys conflicted with the site's own.

        Call this once the bank is restored and has begun ``incarnation``, so that the site can settle them.
        """
        await self._send(self._chunks(self._disputed.copy()), incarnation)

    def _chunks(self, numbers: set[int] | None) -> Iterator[tuple[int, bytes]]:
        lines = enumerate(self._archive.lines(CHUNKS_MEMBER) if numbers is None or numbers else ())
        chosen = (line for line in lines if numbers is None or line[0] in numbers)
        return chain(chosen, [(-1, self._archive.read(END_MEMBER))] if END_MEMBER in self._archive else [])

    async def _send(self, chunks: Iterator[tuple[int, bytes]], incarnation: int) -> None:
        head, total = self._archive.read(HEAD_MEMBER), self._archive.size(CHUNKS_MEMBER)
        progress, size = _throttled(self._report), 0
        for number, chunk in chunks:
            answer = await self._site.ask(head + b"\n" + chunk, incarnation=incarnation)
            merged = msgspec.json.decode(answer.data, type=Merged)
            self.added_people += merged.added_people
            if merged.has_disputes:
                self._disputed.add(number)
            size += len(chunk)
            progress(f"The site has received {min(size / total, 1):.0%}.")
