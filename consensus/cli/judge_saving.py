"""``judge --save``: saves each test set in which a judged program lost marks.

A set is saved as a recording of its run, and as a web page that shows the recording step by step.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from consensus.cli.command import UsageError
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.recording import SetRecording
from consensus.trace.recorder import SEGMENT_SUFFIX

WritePage = Callable[[Path, Path], None]
"""A function ``write_page(recording_path, page_path)`` that renders a recording as a web page."""
PAGE_SUFFIX: Final = ".html"


class Saver:
    """Saves recordings in a folder, which is created if necessary.

    Args:
        programs: the folder that the judged programs are in; None for a single program.
        write_page: renders the web pages. With None, only the recordings are saved.

    Raises:
        UsageError: the output folder cannot be created.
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
        """Write the recording and the page of one test set. Returns the path that the user should open.

        Raises:
            OSError: a file cannot be written.
        """
        file_stem = f"set-{marks.number}"
        if self._programs_folder is not None:
            # The program is either a file in that folder, or inside a student's subfolder.
            submission_name = Path(program).relative_to(self._programs_folder).parts[0]
            file_stem = f"{submission_name}-{file_stem}"
        recording_path = self._folder / f"{file_stem}{SEGMENT_SUFFIX}"
        recording.write(recording_path)
        if self._write_page is None:
            return str(recording_path)
        page_path = self._folder / f"{file_stem}{PAGE_SUFFIX}"
        self._write_page(recording_path, page_path)
        return str(page_path)
