"""``judge --save``: saves each test set in which a program lost points, as a recording and a web page."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from consensus.cli.command import UsageError
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.recording import SetRecording
from consensus.trace.recorder import SEGMENT_SUFFIX

WritePage = Callable[[Path, Path], None]
"""Called as ``write_page(recording, page)`` with two paths; renders the recording as a web page."""
PAGE_SUFFIX: Final = ".html"


class Saver:
    """Saves recordings in a folder, which is created if necessary.

    Args:
        folder: the output folder.
        programs: the folder that the judged programs are in; None for a single program.
        write_page: makes the web pages; None for recordings only.

    Raises:
        UsageError: the folder cannot be written.
    """

    def __init__(self, folder: Path, programs: Path | None, write_page: WritePage | None) -> None:
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise UsageError(f"--save: {folder} cannot be a folder: {error.strerror}") from error
        self._folder = folder
        self._programs_folder = programs
        self._write_page = write_page

    def save(self, program: str, marks: SetMarks, recording: SetRecording) -> str:
        """Write the files of a set; returns the path that the user should open.

        Raises:
            OSError: a file cannot be written.
        """
        name = f"set-{marks.number}"
        if self._programs_folder is not None:
            submission = Path(program).relative_to(self._programs_folder).parts[0]
            name = f"{submission}-{name}"
        path = self._folder / f"{name}{SEGMENT_SUFFIX}"
        recording.write(path)
        if self._write_page is None:
            return str(path)
        page = self._folder / f"{name}{PAGE_SUFFIX}"
        self._write_page(path, page)
        return str(page)
