"""Copies the site's *books* (idempotency keys, references and paid files) into a backup, and back.

The site itself exports and merges them (:mod:`bankweb.ledger.books`), so its database may be of any kind and
on any host. This module only passes them on as lines (*chunks*), of which one at a time is in memory.
"""

import asyncio
import http.client
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlencode, urlsplit

import msgspec

from consensus.backups import chunks
from consensus.backups.backup_archive import Archive, BackupError, Draft
from consensus.backups.progress import Report, throttled
from consensus.net import control, sockets
from consensus.protocol.topology import Topology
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
LOST_KEYS_REMEDY: Final = (
    "Add them from a backup that has them, with `restore FILE --only-keys`, or let an admin accept the loss "
    "on the site's page /lost-keys/"
)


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


async def save(site: Site, draft: Draft, report: Report) -> str:
    """Add the site's books to ``draft``, after the cut. Returns why keys are lacking, or "" if none is."""
    try:
        are_keys_lost = await _has_lost_keys(site)
        await _copy(site, draft, report)
    except SiteError as error:
        return f"{error}. Repeat the backup once the site runs"
    return f"the site has lost keys. {LOST_KEYS_REMEDY}. Then repeat the backup" if are_keys_lost else ""


async def _copy(site: Site, draft: Draft, report: Report) -> None:
    report("Asking the site for its keys, references and paid files.")
    end, head = await site.ask(cursor="end"), await site.ask(cursor="head")
    draft.add(HEAD_MEMBER, head.data)
    progress, size, cursor = throttled(report), 0, ""
    with draft.member(CHUNKS_MEMBER) as append:
        while True:
            chunk, cursor = await site.ask(cursor=cursor)
            await asyncio.to_thread(append, chunk + b"\n")
            size += len(chunk)
            progress(f"The site has sent {size / 1e6:,.0f} MB.")
            if not cursor:
                break
    draft.add(END_MEMBER, end.data)


async def _has_lost_keys(site: Site) -> bool:
    """Whether the site's database has lost idempotency keys of payments that the bank has made."""
    return msgspec.json.decode((await site.ask(cursor="lost")).data, type=bool)


class Tally(NamedTuple):
    keys: int
    is_whole: bool


def verify(archive: Archive) -> Tally | None:
    """Decode the books as the site will, and count them; None if the backup has none. Raises BackupError."""
    if HEAD_MEMBER not in archive:
        return None
    with archive.reporting_damage():
        if msgspec.json.decode(archive.read(HEAD_MEMBER), type=dict)["format"] != chunks.FORMAT:
            raise BackupError(f"{archive.name} was written by a newer release; use that release")
        msgspec.json.decode(archive.read(HEAD_MEMBER), type=chunks.Head)
        keys = 0
        for _, line in _lines(archive):
            chunk = msgspec.json.decode(line, type=chunks.Chunk)
            keys += len(chunk.rows) if isinstance(chunk, chunks.Keys | chunks.Bulks | chunks.SpentKeys) else 0
    return Tally(keys, END_MEMBER in archive)


def _lines(archive: Archive, numbers: set[int] | None = None) -> Iterator[tuple[int, bytes]]:
    """All chunks with their numbers, or only those of ``numbers``; and then the end, if there is one."""
    lines = enumerate(archive.lines(CHUNKS_MEMBER) if numbers is None or numbers else ())
    chosen = (line for line in lines if numbers is None or line[0] in numbers)
    return chain(chosen, [(-1, archive.read(END_MEMBER))] if END_MEMBER in archive else [])


class Restoration:
    """Sends the books in a backup to the site.

    A site that fails must not prevent a restore. So the methods only note its ``failure``, and do nothing
    from then on.
    """

    def __init__(self, site: Site, report: Report) -> None:
        self._site, self._report = site, report
        self._disputed: set[int] = set()
        self.added_people: list[str] = []
        self.failure = ""
        self.are_keys_lost = False

    async def add(self, archive: Archive) -> None:
        if self._site.exists and END_MEMBER not in archive:
            self._report("This backup lacks keys. If the site lacks one too, it refuses new keys and files.")
        if HEAD_MEMBER in archive:
            self._report("Sending the keys, references and paid files to the site.")
            with self._noting_failure():
                await self._send(archive, None, incarnation=0)

    async def conclude(self, archive: Archive, incarnation: int) -> None:
        """Resend the chunks whose keys conflicted with the site's own, and ask whether keys are still lost.

        Call this once the bank is restored and has begun ``incarnation``, so that the site can settle them.
        """
        if HEAD_MEMBER in archive and not self.failure:
            with self._noting_failure():
                await self._send(archive, self._disputed.copy(), incarnation)
                self.are_keys_lost = await _has_lost_keys(self._site)

    @contextmanager
    def _noting_failure(self) -> Iterator[None]:
        try:
            yield
        except SiteError as error:
            self.failure = f"the site has not got all keys, references and paid files: {error}"

    async def _send(self, archive: Archive, numbers: set[int] | None, incarnation: int) -> None:
        head, total = archive.read(HEAD_MEMBER), archive.size(CHUNKS_MEMBER)
        progress, size = throttled(self._report), 0
        for number, chunk in _lines(archive, numbers):
            answer = await self._site.ask(head + b"\n" + chunk, incarnation=incarnation)
            merged = msgspec.json.decode(answer.data, type=Merged)
            self.added_people += merged.added_people
            if merged.has_disputes:
                self._disputed.add(number)
            size += len(chunk)
            progress(f"The site has received {min(size / total, 1):.0%}.")
