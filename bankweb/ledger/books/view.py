"""``/books/``: where ``backup`` fetches the site's keys and payment records, and ``restore`` returns them.

These commands have no API token of the site. They authenticate with the bank's secret, as a node does. Their
side of the exchange is in :mod:`consensus.backups.site_books`.
"""

import asyncio
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import msgspec
from django.db import Error as DatabaseError
from django.http import HttpRequest, HttpResponse
from django.views.decorators.csrf import csrf_exempt

from bankweb.authorization import has_bank_secret
from bankweb.database_errors import describe_database_error
from bankweb.ledger import undone
from bankweb.ledger.books import copying, merging, owners
from bankweb.ledger.gateway import gateway
from bankweb.ledger.paying import lost_keys, resolver, scope
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from bankweb.store import StoreError, read, write
from consensus.backups import chunks
from consensus.backups.site_books import NEXT_HEADER

ELECTION_WAIT_S: Final = 5.0


class _RefusedError(Exception):
    """The site cannot read the posted chunk, and sending it again would not help."""


@csrf_exempt
async def books(request: HttpRequest) -> HttpResponse:
    """Return a chunk for a backup (GET), or merge a chunk of a backup (POST).

    A GET returns the chunk at the parameter ``cursor``. Three values are special: ``head`` returns the list
    of users, ``end`` the final chunk, and ``lost`` whether the database has lost keys.

    A POST has the backup's head on its first line, and a chunk on its second. Once the bank is restored, the
    parameter ``incarnation`` names the bank's new incarnation.
    """
    if not has_bank_secret(request.META.get("HTTP_AUTHORIZATION", "")):
        return _text("the secret is missing, or is that of another bank", HTTPStatus.FORBIDDEN)
    try:
        if refusal := await scope.refusal_of_new_keys():
            raise refusal
        await scope.of("")  # gives a new database its id
        return await (_merge(request) if request.method == "POST" else _copy(request))
    except Problem as problem:
        if problem.code == "conflict":
            return _text("it does not have the database of the bank's first site", HTTPStatus.CONFLICT)
        return _text("no node has reported to it yet", HTTPStatus.SERVICE_UNAVAILABLE)
    except _RefusedError as error:
        return _text(str(error), HTTPStatus.BAD_REQUEST)
    except StoreError as error:
        return _text(str(error), HTTPStatus.SERVICE_UNAVAILABLE)
    except DatabaseError as error:
        return _text(f"its database fails: {describe_database_error(error)}", HTTPStatus.SERVICE_UNAVAILABLE)


def _text(text: str, status: int) -> HttpResponse:
    return _answer(text.encode(), status=status)


def _answer(data: bytes, next_cursor: str = "", status: int = HTTPStatus.OK) -> HttpResponse:
    headers = {NEXT_HEADER: next_cursor, "Cache-Control": "no-store"}
    return HttpResponse(data, "text/plain; charset=utf-8", status, headers=headers)


async def _copy(request: HttpRequest) -> HttpResponse:
    def encoded(cursor: str) -> tuple[bytes, str]:
        if cursor in ("head", "end"):
            return msgspec.json.encode(owners.head() if cursor == "head" else copying.end()), ""
        chunk, following = copying.chunk_at(cursor)
        return msgspec.json.encode(chunk), following

    if (cursor := request.GET.get("cursor", "")) == "lost":
        return _answer(msgspec.json.encode(await _has_lost_keys()))
    return _answer(*await read(encoded, cursor))


async def _has_lost_keys() -> bool:
    """Whether the site's database lacks keys under which the bank has paid.

    The check skips clusters without a leader, so it first waits for the elections that follow a restore.
    """
    with suppress(TimeoutError):
        async with asyncio.timeout(ELECTION_WAIT_S):
            for cluster in topology().clusters:
                while await gateway().keyed_sessions(cluster.id) is None:  # noqa: ASYNC110
                    await asyncio.sleep(lost_keys.ASK_AGAIN_S)
    await lost_keys.watch().look()
    return bool(lost_keys.watch().lost)


async def _merge(request: HttpRequest) -> HttpResponse:
    head, chunk = await asyncio.to_thread(_decoded, request)
    origins = {}
    if restored_in := int(request.GET.get("incarnation", 0)):
        if not await (await gateway().client()).wait_for_incarnation(restored_in):
            return _text("it has not heard of the restore yet", HTTPStatus.SERVICE_UNAVAILABLE)
        origins = await undone.origins()
    merged = await write(merging.merge, merging.Merge(head, chunk, origins))
    if restored_in and isinstance(chunk, chunks.End):
        await resolver.resolve_inherited()
    return _answer(msgspec.json.encode(merged))


def _decoded(request: HttpRequest) -> tuple[chunks.Head, chunks.Chunk]:
    head, _, chunk = request.read().partition(b"\n")
    try:
        if msgspec.json.decode(head, type=dict).get("format") != chunks.FORMAT:
            raise _RefusedError("they were written by a newer release")
        return msgspec.json.decode(head, type=chunks.Head), msgspec.json.decode(chunk, type=chunks.Chunk)
    except msgspec.DecodeError as error:
        raise _RefusedError(f"they are damaged: {error}") from error
