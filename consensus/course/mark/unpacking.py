"""Makes a table of what a course system has saved: text, a workbook, or a ZIP archive of submissions."""

import io
import re
import zipfile
from importlib.util import find_spec
from itertools import takewhile
from pathlib import PurePosixPath
from typing import Final

from consensus.course.mark.headings import is_personal
from consensus.course.mark.table import BYTES_MAX, ROWS_MAX, Row, Table, check_size, one_line, read_table
from consensus.files import NoTextError, workbooks
from consensus.files.kinds import DAMAGE_ERRORS
from consensus.files.text import decode_file, read_text
from consensus.files.workbooks import ZIP
from consensus.sandbox.shape import RefusedError

_TABLES: Final = (".csv", ".tsv", ".xls", ".xlsx")
_TEXTS: Final = (".html", ".htm", ".txt", ".md", ".url")
_DOCUMENT_PARTS: Final = frozenset(("mimetype", "[Content_Types].xml", "Index/Document.iwa"))
"""File names that show a ZIP archive to be an office document, and not an archive of submissions.

LibreOffice, Microsoft Office and Numbers save their documents as ZIP archives.
"""
_HIDDEN: Final = re.compile(r"(^|/)(__MACOSX/|\.[^./])")
_BLACKBOARD: Final = re.compile(r"[^_]+_(?P<name>)(?P<id>.+?)_attempt_\d{4}-.*")
_OWNERS: Final = (
    re.compile(r"(?:Participant|(?P<name>.+))_(?P<id>\d+)_assignsubmission_.*"),  # Moodle
    _BLACKBOARD,
    re.compile(r"(?P<name>[^_\d]+)_(?:LATE_|late_)?(?P<id>\d+)_(?:(?:link|text)\.html|\d{5,}_.+)"),  # Canvas
)
"""Patterns that find the student's name and id in the name of a submitted file, or of one of its folders."""
_NAME_CHARS_MAX: Final = 255


def table_in(data: bytes) -> tuple[Table, list[str]]:
    """The table in a file, and a notice for each unclear file if it is an archive of submissions.

    Raises ``RefusedError`` or ``NoTextError``.
    """
    check_size(len(data))
    if not data.startswith(ZIP) or workbooks.is_workbook(io.BytesIO(data)):
        return _table_of(data), []
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            files = [
                each for each in archive.infolist() if not (each.is_dir() or _HIDDEN.search(each.filename))
            ]
            if not _DOCUMENT_PARTS.isdisjoint(archive.namelist()):
                raise RefusedError("is an office document other than .xlsx. Save its table as CSV")
            if len(files) == 1 and _is_table(archive, files[0]):
                return _table_of(_unpacked(archive, files[0])), []
            return _submissions(archive, files)
    except (*DAMAGE_ERRORS, UnicodeError, RuntimeError) as error:  # the last is for a password
        raise RefusedError(f"is an archive that cannot be unpacked ({error})") from error


def _is_table(archive: zipfile.ZipFile, file: zipfile.ZipInfo) -> bool:
    """Whether an archive's only file is a table, rather than the only submission."""
    if file.filename.lower().endswith(_TABLES) or not _is_text(file):
        return True
    try:
        table = _table_of(_unpacked(archive, file))
    except RefusedError, NoTextError:
        return False
    return not _owner_of(one_line(file.filename)) and any(map(is_personal, table.headings))


def _is_text(file: zipfile.ZipInfo) -> bool:
    """Whether to read a file as text, judging by its extension. A file without one counts as text."""
    return PurePosixPath(file.filename).suffix.lower() in (*_TEXTS, "")


def _owner_of(path: str) -> re.Match[str] | None:
    parts = [part[:_NAME_CHARS_MAX] for part in path.split("/")]
    return next(filter(None, (each.fullmatch(part) for part in parts for each in _OWNERS)), None)


def _table_of(data: bytes) -> Table:
    file = io.BytesIO(data)
    if not workbooks.is_workbook(file):
        return read_table(read_text(file, BYTES_MAX).text)
    if not find_spec("openpyxl"):  # in the browser
        raise RefusedError("is a workbook. Save it as CSV, or mark it with the command")
    return read_table(workbooks.as_csv_with_links(file))


def _unpacked(archive: zipfile.ZipFile, file: zipfile.ZipInfo) -> bytes:
    check_size(file.file_size)
    # Python unpacks the other methods without a limit.
    if file.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise RefusedError("is packed with an unusual method. Pack it again as a plain ZIP archive")
    with archive.open(file) as stream:
        return stream.read(file.file_size)


def _submissions(archive: zipfile.ZipFile, files: list[zipfile.ZipInfo]) -> tuple[Table, list[str]]:
    """A table with a row for each submitted file, and notices on files of unclear owner or format."""
    texts = {each for each in files if _is_text(each)}
    if not texts or len(files) > ROWS_MAX:
        raise RefusedError(f"must hold one table, or 1 to {ROWS_MAX:,} submissions as HTML or text")
    check_size(sum(each.file_size for each in texts))
    rows, notices, from_blackboard = [], [], []
    for number, file in enumerate(files, 1):
        path = one_line(file.filename)
        owner = _owner_of(path)
        if owner is None:
            notices.append(f"It is unclear who submitted “{path}”. It is marked under its file name.")
        answer = _text_of(_unpacked(archive, file)) if file in texts else None
        if answer is None:
            notices.append(f"The file “{path}” is neither HTML nor text, so look at it yourself.")
        who = [owner["name"] or "", owner["id"]] if owner else [path, ""]
        rows.append(Row(number, [*who, path if answer is None else answer]))
        if owner and owner.re is _BLACKBOARD:
            from_blackboard.append(rows[-1])
    _drop_title(from_blackboard)
    return Table(["name", "id", "answer"], rows), notices


def _drop_title(rows: list[Row]) -> None:
    """Remove the assignment's title from the user names that were taken from Blackboard's file names.

    These names read ``title_user``, and both parts may contain underscores. So the title is recognized as the
    prefix that all of them share.
    """
    columns = zip(*(row.cells[1] for row in rows), strict=False)
    shared = "".join(column[0] for column in takewhile(lambda column: len(set(column)) == 1, columns))
    start = shared.rfind("_") + 1
    for row in rows:
        row.cells[1] = row.cells[1][start:]


def _text_of(data: bytes) -> str | None:
    try:
        return decode_file(data)
    except NoTextError:
        return None
