"""Turns the bytes of a file into text. All readers do so through :func:`decode`."""

import io
import logging
import math
import re
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, Final, NamedTuple, TextIO

from consensus.files import NoTextError, kinds

SAVE_AS_UTF8: Final = "save the file as UTF-8"
NOT_UTF8: Final = f"; the line is not UTF-8 text, so {SAVE_AS_UTF8}"
BEGINNING_BYTES: Final = 4 << 20
"""The encoding of a file that is read in pieces is detected from this many of its first bytes."""
_ENCODINGS: Final = ("utf-8", "windows-1252", "latin-1")
"""The encodings to try, in order, after the one that a byte-order mark names.

The last, Latin-1, can decode any bytes. So the detector (Beautiful Soup's ``UnicodeDammit``) never has to
replace a character, or to guess at further encodings.
"""
_ZEROS: Final = re.compile(r"\A.{0,3}\0|(?:\0{1,3}[^\0]){3}", re.DOTALL)
"""Matches the zero bytes that reveal binary data, or UTF-16 that is damaged or has no byte-order mark."""
_BEYOND_LATIN1: Final = re.compile("[^\xa1-\xff]+")

logging.getLogger("bs4.dammit").disabled = True  # it takes an empty text for a failure


class Decoded(NamedTuple):
    text: str
    encoding: str

    def advice_on(self, line: int) -> str:
        """Advice on encodings to append to an error about ``line``; "" if the encoding is not at fault."""
        is_ascii = "".join(self.text.split("\n")[line - 1 : line]).isascii()
        return NOT_UTF8 if is_guess(self.encoding) and not is_ascii else ""


def decode(data: bytes) -> Decoded:
    """Detect the encoding of ``data``, and decode it. Raises ``NoTextError``.

    Encoding the text again gives the same bytes, except for a byte-order mark.
    """
    kinds.refuse_binary(data)
    if data.isascii():  # every command and node reads a topology, and importing the library takes 80 ms
        text, encoding = data.decode(), "utf-8"
    else:
        from bs4 import UnicodeDammit

        read = UnicodeDammit(data, user_encodings=_ENCODINGS)
        text, encoding = str(read.unicode_markup), str(read.original_encoding)
    if _ZEROS.search(text[: kinds.START_BYTES]):
        raise NoTextError(f"is not text, or is UTF-16 that is damaged or has no mark; {SAVE_AS_UTF8}")
    return Decoded(text, encoding)


def is_guess(encoding: str) -> bool:
    """Whether ``encoding`` is a code page, and therefore only a guess.

    Nothing in a file says which code page it has, so its characters beyond ASCII may have been misread.
    """
    return not encoding.startswith("utf")


def plain_forms(text: str) -> str:
    """Normalise unusual Unicode forms (NFKC), so that "１２" becomes "12".

    Latin-1 characters stay as they are: "5³" is not 53, and may be a misread "5ł" from another code page.
    """
    return _BEYOND_LATIN1.sub(lambda run: unicodedata.normalize("NFKC", run[0]), text)


def decode_file(data: bytes) -> str:
    """Decode the bytes of a small text file, and convert its line ends to LF.

    Raises ``NoTextError`` if the file is an archive or a workbook, or is not text.
    """
    if data.startswith(kinds.PACKED):
        raise NoTextError("is packed as an archive, or is a workbook; unpack it, or save it as text")
    return read_text(io.BytesIO(data), len(data)).text


def read_text(source: Path | IO[bytes], bytes_max: int) -> Decoded:
    """Read a whole file as text, unpacking it if necessary, and convert its line ends to LF.

    Raises ``NoTextError`` if the file is not text, or has more than ``bytes_max`` bytes once unpacked.
    """
    with kinds.unpacked(source) as content:
        data = content.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise NoTextError(f"has more than {bytes_max >> 20} MB of text, which is the limit")
    text, encoding = decode(data)
    return Decoded(text.replace("\r\n", "\n").replace("\r", "\n"), encoding)


@contextmanager
def open_text(source: Path | IO[bytes], bytes_max: float, errors: str = "strict") -> Iterator[TextIO]:
    """Open a file, packed or not, as a stream of text. Its encoding is detected from its beginning.

    ``errors`` says how to handle later bytes that do not fit that encoding, as in :func:`open`.
    """
    with kinds.unpacked(source) as content:
        start = content.read(BEGINNING_BYTES)
        for _ in range(kinds.START_BYTES):
            if start[-2:].isascii():  # at a multiple of four, a character ends here in any of the encodings
                break
            start += content.read(4)
        text, encoding = decode(start)
        rejoined = _Rejoined(text.encode(encoding), content, bytes_max)
        try:
            yield io.TextIOWrapper(io.BufferedReader(rejoined), encoding, errors)
        except UnicodeDecodeError as error:
            raise NoTextError(f"does not keep the encoding that it begins with; {SAVE_AS_UTF8}") from error


class _Rejoined(io.RawIOBase):
    """A stream of the bytes ``start``, which were already read from a file, followed by the file's ``rest``.

    It replaces seeking back to the beginning, which a pipe does not allow.
    """

    def __init__(self, start: bytes, rest: IO[bytes], bytes_max: float) -> None:
        self._start, self._rest, self._bytes_max, self._count = io.BytesIO(start), rest, bytes_max, 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._start.read(len(buffer)) or self._rest.read(len(buffer))
        self._count += len(data)
        if self._count > self._bytes_max:
            raise NoTextError(f"unpacks to more than {self._bytes_max:,} bytes, which is the limit")
        buffer[: len(data)] = data
        return len(data)


def whole_line(file: Any, chars_max: int) -> str:
    """The next line; empty at the end. Raises ``NoTextError`` if it is longer than ``chars_max``."""
    line: str = file.readline(chars_max + 1)
    if len(line) > chars_max:
        raise NoTextError(f"has a line of more than {chars_max:,} characters, which is the limit")
    return line


def whole_lines(file: Any, chars_max: int) -> Iterator[str]:
    return iter(lambda: whole_line(file, chars_max), "")


def json_lines(source: Path | IO[bytes], chars_max: int, bytes_max: float = math.inf) -> Iterator[str]:
    """Yield the lines of a file in JSON Lines. Raises ``NoTextError`` if the file is not Unicode text.

    A program has written the file, so bytes that look like a code page can only be damage.
    """
    with open_text(source, bytes_max) as file:
        if is_guess(file.encoding):
            raise NoTextError(f"is not UTF-8 text; {SAVE_AS_UTF8}")
        number = 1
        try:
            for line in whole_lines(file, chars_max):
                yield line
                number += 1
        except NoTextError as error:
            raise NoTextError(f"{error} (line {number})") from error
