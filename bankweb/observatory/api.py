"""The REST views for recordings of the nodes' trace events."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, Final, cast

import msgspec
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.observatory import (
    labels,
    recorded_transactions,
    recording_exports,
    recording_summaries,
    recordings,
    schemas,
)
from bankweb.observatory.live import live_feed
from bankweb.observatory.recording_pages import recording_context
from bankweb.observatory.recordings import UPLOAD_MEDIA_TYPES
from bankweb.observatory.saved_page import EXPORTS, PAGE, saved_page, saving
from bankweb.rest.bodies import Document, checked, read_body
from bankweb.rest.fields import INT64_MAX, Param, read_query
from bankweb.rest.parsers import MEDIA_TYPE as JSON_MEDIA_TYPE
from bankweb.rest.parsers import body_file, decode, read_bytes
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from consensus.trace.events import KINDS, TraceError
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.reader import Recording
from consensus.trace.transactions import OUTCOMES

EVENTS_MAX: Final = 20_000

_FROM: Final = Param("from", "int", "Not before this time.", default=0)
_TO: Final = Param("to", "int", "Not after this time.")
_KINDS: Final = Param(
    "kinds", "list", "Kinds of events, separated by commas; all if left out.", choices=tuple(KINDS)
)
_AFTER: Final = Param(
    "after", "int", "Only events with a higher sequence number: `next` of the previous answer.", default=0
)
_EVENTS_LIMIT: Final = Param("limit", "int", "Events in one answer.", default=5_000, least=1, most=EVENTS_MAX)
_FORMAT: Final = Param(
    "format",
    "str",
    "; ".join(f"`{name}`: {purpose}" for name, purpose in EXPORTS.items()),
    default="chrome",
    choices=tuple(EXPORTS),
)
_BEFORE: Final = Param(
    "before", "int", "Only older transactions: pass `next` of the previous answer.", default=INT64_MAX
)
_TRANSACTIONS_LIMIT: Final = Param(
    "limit", "int", "Transactions in one answer.", default=50, least=1, most=1_000
)
_OUTCOME: Final = Param(
    "outcome", "str", "Only transactions with this outcome; all if left out.", choices=OUTCOMES
)
_ACCOUNT: Final = Param("account", "int", "Only transactions that touch this account.", least=1)
_AMBIENT: Final = Param("ambient", "bool", "Include the site's background transfers.", default=True)
_EXPORT_FROM: Final = Param("from", "int", "Not before this time; by default the start of the recording.")
_STATE_TIME: Final = Param("t", "int", "The time; the end of the recording if left out.")
_EXPORT_MEDIA_TYPES: Final = sorted(
    {"text/html", *(export_format.media_type.split(";")[0] for export_format in EXPORT_FORMATS.values())}
)


async def path_of(recording_id: str) -> Path:
    path = await asyncio.to_thread(recordings.find, recording_id)
    if path is None:
        raise Problem("not_found", "there is no recording of that id; GET /api/recordings/ lists them")
    return path


async def described(path: Path) -> schemas.Recording:
    return await _read_in_thread(recording_summaries.read_summary, path)


async def _read_in_thread[Result](function: Callable[..., Result], *arguments: Any) -> Result:
    """Call ``function`` in a thread. If it cannot read its recording, the response is a 409."""
    try:
        return await asyncio.to_thread(function, *arguments)
    except TraceError as error:
        raise Problem("conflict", str(error)) from error


class RecordingList(BankView):
    @documented("List recordings")
    async def get(self, request: HttpRequest) -> schemas.RecordingPage:
        """All recordings, newest first: those that the site makes automatically, saved ones and uploads."""
        return schemas.RecordingPage(await asyncio.to_thread(recording_summaries.list_summaries))

    @documented(
        "Save or upload a recording",
        body={
            "application/json": schemas.SaveRecording,
            "application/gzip": OpenApiTypes.BINARY,
            "application/x-ndjson": OpenApiTypes.BINARY,
        },
        errors=(404, 409),
    )
    async def post(self, request: HttpRequest) -> schemas.Recording:
        """With a JSON body, saves a copy of the recording `id`, by default of the current recording.

        Any other body is uploaded as a new recording.
        """
        try:
            if request.content_type == JSON_MEDIA_TYPE:
                data = read_bytes(request)
                options = checked(decode(data) if data else {}, schemas.SaveRecording)
                recording_id = live_feed().run if options.id is None else options.id
                await path_of(recording_id)  # raises 404 for an unknown id
                path = await _read_in_thread(recordings.save, recording_id)
            elif request.content_type in UPLOAD_MEDIA_TYPES:
                path = await asyncio.to_thread(recordings.upload, body_file(request))
            else:
                raise Problem(
                    "unsupported_media_type", f"send {', '.join(UPLOAD_MEDIA_TYPES)} or JSON", "Content-Type"
                )
        except TraceError as error:
            raise invalid("body", str(error)) from error
        except recordings.FullError as error:
            raise Problem("conflict", str(error)) from error
        await _read_in_thread(labels.contents, path)  # summarizes the recording, which names it
        body = await described(path)
        await action_log.record(actor_of(request), "recording", {"id": body.id}, "ok")
        return body


class RecordingDetail(BankView):
    @documented("A recording", errors=(404, 409))
    async def get(self, request: HttpRequest, recording: str) -> schemas.Recording:
        """The recording's name, source, time and size."""
        return await described(await path_of(recording))

    @documented(
        "Rename a recording",
        body=schemas.RenameRecording,
        errors=(404, 409),
    )
    async def patch(self, request: HttpRequest, recording: str) -> schemas.Recording:
        """The recording's id does not change."""
        name = read_body(request, schemas.RenameRecording).name
        path = await path_of(recording)
        try:
            await asyncio.to_thread(labels.rename, path, name)
        except OSError as error:
            raise Problem("conflict", f"the name could not be written: {error.strerror}") from error
        await action_log.record(actor_of(request), "recording-rename", {"id": recording, "name": name}, "ok")
        return await described(path)

    @documented("Delete a saved recording", errors=(404, 409))
    async def delete(self, request: HttpRequest, recording: str) -> schemas.Recording:
        """The recordings that the site makes automatically cannot be deleted with this request.

        The site deletes the oldest of them itself.
        """
        body = await described(await path_of(recording))
        if not await asyncio.to_thread(recordings.remove, recording):
            raise Problem(
                "conflict", "only a saved recording can be deleted; the site deletes old runs itself"
            )
        await action_log.record(actor_of(request), "recording-delete", {"id": recording}, "ok")
        return body


class RecordingEvents(BankView):
    @documented(
        "Events of a recording",
        params=(_FROM, _TO, _KINDS, _AFTER, _EVENTS_LIMIT),
        errors=(404, 409),
    )
    async def get(self, request: HttpRequest, recording: str) -> schemas.RecordedEvents:
        """Events in recorded order.

        The nodes' clocks differ, so an event's time, `ts`, can be earlier than that of the previous event.
        For each event, `from` and `to` are therefore compared with the highest `ts` up to that event.
        """
        query = read_query(request, _FROM, _TO, _KINDS, _AFTER, _EVENTS_LIMIT)
        kinds = frozenset(query["kinds"]) if query["kinds"] else None
        path = await path_of(recording)

        def read_page() -> schemas.RecordedEvents:
            end_us = INT64_MAX if query["to"] is None else query["to"]
            events = Recording(path).raw_between(query["from"], end_us, kinds, query["after"])
            page = list(islice(events, query["limit"] + 1))
            has_more = len(page) > query["limit"]
            page = page[: query["limit"]]
            last_sequence_number = page[-1][0] if has_more else None
            # The stored lines are sent as they are, without decoding them.
            lines = cast("list[Document]", [msgspec.Raw(line) for _, line in page])
            return schemas.RecordedEvents(lines, next=last_sequence_number)

        return await _read_in_thread(read_page)


class RecordingState(BankView):
    @documented("The state of a recording at a time", params=(_STATE_TIME,), errors=(404, 409))
    async def get(self, request: HttpRequest, recording: str) -> schemas.RecordedState:
        """The state of the bank that the site's pages display after all events up to the time `t`."""
        time_us = read_query(request, _STATE_TIME)["t"]
        path = await path_of(recording)

        def read_state() -> dict[str, Any]:
            reader = Recording(path)
            if time_us is not None:
                return reader.state_at_time(time_us)
            _, end_us, _, _ = reader.span()
            return reader.state_at_time(end_us)

        state = await _read_in_thread(read_state)
        return schemas.RecordedState(t=state["ts"], q=state["q"], state=state)


class RecordingTransactions(BankView):
    @documented(
        "Transactions of a recording",
        params=(_OUTCOME, _ACCOUNT, _AMBIENT, _BEFORE, _TRANSACTIONS_LIMIT),
        errors=(404, 409),
    )
    async def get(self, request: HttpRequest, recording: str) -> schemas.RecordedTransactions:
        """Newest first.

        The site records every transaction that was sent individually, by a form or a REST call. Of the other
        transactions, it records a sample.
        """
        query = read_query(request, _OUTCOME, _ACCOUNT, _AMBIENT, _BEFORE, _TRANSACTIONS_LIMIT)
        rows, left_out_count = await _read_in_thread(
            recorded_transactions.transaction_rows, await path_of(recording)
        )
        matching_rows = (
            row
            for row in reversed(rows)
            if row.json_fields["q"] < query["before"]
            and (query["outcome"] is None or row.json_fields["outcome"] == query["outcome"])
            and (query["account"] is None or query["account"] in row.accounts)
            and (query["ambient"] or not row.json_fields["ambient"])
        )
        page = [
            recorded_transactions.transaction_summary(row)
            for row in islice(matching_rows, query["limit"] + 1)
        ]
        has_more = len(page) > query["limit"]
        page = page[: query["limit"]]
        return schemas.RecordedTransactions(
            page, next=page[-1].q if has_more else None, left_out=left_out_count
        )


class RecordingTransaction(BankView):
    @documented("A transaction of a recording", errors=(404, 409))
    async def get(self, request: HttpRequest, recording: str, tx_id: str) -> schemas.RecordedSteps:
        """The transaction's recorded events from all nodes. Its waterfall chart is drawn from them."""
        steps = await _read_in_thread(
            recorded_transactions.transaction_steps, await path_of(recording), tx_id
        )
        if steps is None:
            raise Problem("not_found", "this recording has no event of a transaction with this id")
        return steps


class RecordingDownload(BankView):
    @documented("Download a recording", {(200, "application/gzip"): OpenApiTypes.BINARY}, errors=(404, 409))
    async def get(self, request: HttpRequest, recording: str) -> HttpResponse:
        """A gzip file of JSON lines: the header, the events and the keyframes (snapshots of the state)."""
        pieces = recording_exports.gzip_pieces(await path_of(recording))
        return await _download(pieces, "application/gzip", f"{recording}.ndjson.gz")


class RecordingExport(BankView):
    @documented(
        "Export a recording for another program",
        {
            (200, media_type): OpenApiTypes.OBJECT if media_type == JSON_MEDIA_TYPE else OpenApiTypes.STR
            for media_type in _EXPORT_MEDIA_TYPES
        },
        params=(_FORMAT, _EXPORT_FROM, _TO),
        errors=(404, 409),
    )
    async def get(self, request: HttpRequest, recording: str) -> HttpResponse:
        """Exports the events as a web page, a Chrome trace or a ShiViz log.

        The users' actions can also be exported, as a script or a test set.
        """
        query = read_query(request, _FORMAT, _EXPORT_FROM, _TO)
        path = await path_of(recording)
        if query["format"] == PAGE:
            return await _html_export_response(request, recording, path, query["from"], query["to"])
        export_format = EXPORT_FORMATS[query["format"]]
        pieces = recording_exports.export_pieces(path, query["format"], query["from"], query["to"])
        return await _download(pieces, export_format.media_type, f"{recording}.{export_format.suffix}")


async def _html_export_response(
    request: HttpRequest, recording: str, path: Path, start_us: int | None, end_us: int | None
) -> HttpResponse:
    context = await recording_context(recording)
    summary = context["recording"]
    start_us = summary.start if start_us is None else max(summary.start, start_us)
    end_us = summary.end if end_us is None else min(summary.end, end_us)
    context["files"] = dict(file for _, file in await saving.asend(None, path=path, last_us=end_us))
    html = await _read_in_thread(saved_page, request, context, path, start_us, end_us)
    return attachment(html, "text/html", f"{recording}.html")


async def _download(pieces: Iterator[bytes], media_type: str, file_name: str) -> HttpResponse:
    # Read the first piece before streaming starts, so that an unreadable recording still gets a 409.
    first_piece = await _read_in_thread(next, pieces, b"")
    headers = {"Content-Disposition": f'attachment; filename="{file_name}"'}
    return StreamingHttpResponse(_stream_pieces(first_piece, pieces), media_type, headers=headers)


async def _stream_pieces(first_piece: bytes, pieces: Iterator[bytes]) -> AsyncIterator[bytes]:
    """Yield all pieces. Each further piece is computed in a thread, after the previous one was sent."""
    yield first_piece
    while piece := await asyncio.to_thread(next, pieces, b""):
        yield piece
