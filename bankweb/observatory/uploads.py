"""Checks uploaded recordings in the background, whether or not the upload page stays open.

The request body is first copied to a temporary file, so that the check can outlive the request.
"""

import asyncio
import io
import logging
import secrets
import shutil
import tempfile
import time
from functools import cache, partial
from typing import IO, Any, Final

from django.http import UnreadablePostError

from bankweb.identity import action_log
from bankweb.observatory import labels, recording_exports, recordings
from bankweb.runs.jobs import Jobs
from consensus.trace.events import TraceError

_log = logging.getLogger(__name__)

LISTED_AFTER_END_S: Final = 600.0
"""An upload stays on the page this long after it has finished."""
CONCURRENT_CHECKS_MAX: Final = 4
"""Maximum number of concurrent checks. Each occupies a core and keeps a copy of its file on disk."""


class Upload:
    """The progress and result of one uploaded file.

    Attributes:
        key: identifies it on the page.
        name: the file name.
        recording: id of the new recording; "" until the file is checked.
        error: why the file was refused; "" unless it was.
        fraction_checked: the fraction of the file checked so far, 0 to 1.
        ended_s: the monotonic time at which the file was accepted or refused; None until then.
    """

    def __init__(self, name: str) -> None:
        self.key = secrets.token_hex(8)
        self.name = labels.cleaned(name) or "recording"
        self.recording = ""
        self.error = ""
        self.fraction_checked = 0.0
        self.ended_s: float | None = None

    @property
    def is_over(self) -> bool:
        return self.ended_s is not None


class _ProgressReader(io.RawIOBase):
    """Wraps a file, and records in ``upload.fraction_checked`` the fraction that has been read."""

    def __init__(self, file: IO[bytes], size: int, upload: Upload) -> None:
        self._file, self._size, self._upload = file, max(1, size), upload

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        piece = self._file.read(len(buffer))
        buffer[: len(piece)] = piece
        self._upload.fraction_checked = min(1.0, self._upload.fraction_checked + len(piece) / self._size)
        return len(piece)


class Uploads:
    def __init__(self) -> None:
        self._uploads: dict[str, Upload] = {}
        self._checks = Jobs("check of the upload")

    def rows(self) -> list[Upload]:
        now = time.monotonic()
        for upload in list(self._uploads.values()):
            if upload.ended_s is not None and now - upload.ended_s > LISTED_AFTER_END_S:
                del self._uploads[upload.key]
        return list(reversed(self._uploads.values()))

    async def start_upload(self, body: IO[bytes], name: str, actor: str) -> Upload:
        """Copy ``body`` and start checking it. The returned upload is updated as the check proceeds."""
        upload = Upload(name)
        self._uploads[upload.key] = upload
        unfinished_count = sum(not other.is_over for other in self.rows())  # including the new upload
        if unfinished_count > CONCURRENT_CHECKS_MAX:
            await _finish(
                upload,
                f"{CONCURRENT_CHECKS_MAX} files are being checked already; send it again once one is done",
            )
            return upload
        try:
            file = await asyncio.to_thread(_copy_to_temporary_file, body)
        except (UnreadablePostError, ValueError) as error:
            # ValueError: the request was closed while it was read.
            _log.warning("the upload %s did not arrive: %s", upload.name, error)
            await _finish(upload, "the file did not arrive completely; send it again")
            return upload
        except OSError as error:
            await _finish(upload, _write_error_text(error))
            return upload
        self._checks.start(
            self._check(upload, file, actor), key=upload.name, on_failure=partial(_finish, upload)
        )
        return upload

    async def _check(self, upload: Upload, file: IO[bytes], actor: str) -> None:
        try:
            upload.recording = await asyncio.to_thread(_save_recording, file, upload)
        except (TraceError, recordings.FullError) as error:
            await _finish(upload, str(error))
        except OSError as error:
            await _finish(upload, _write_error_text(error))
        else:
            await _finish(upload)
            await action_log.record(actor, "recording", {"id": upload.recording}, "ok")


async def _finish(upload: Upload, error: str = "") -> None:
    upload.error, upload.ended_s = error, time.monotonic()


def _write_error_text(error: OSError) -> str:
    return f"the site could not write it to its disk: {error.strerror or error}"


def _copy_to_temporary_file(body: IO[bytes]) -> IO[bytes]:
    """Copy ``body`` to an anonymous temporary file, which the OS deletes when this process exits."""
    recordings.folder().mkdir(parents=True, exist_ok=True)
    file = tempfile.TemporaryFile(dir=recordings.folder())  # noqa: SIM115  (_save_recording closes it)
    try:
        shutil.copyfileobj(body, file, recording_exports.PIECE_BYTES)
    except BaseException:
        file.close()
        raise
    return file


def _save_recording(file: IO[bytes], upload: Upload) -> str:
    with file:
        size = file.tell()  # the file was just written, so its position is at the end
        file.seek(0)
        path = recordings.upload(io.BufferedReader(_ProgressReader(file, size, upload)))
    labels.contents(path)  # summarizes the contents, from which the default name is derived
    return recordings.id_of(path)


@cache
def uploads() -> Uploads:
    return Uploads()
