"""Export all transfers of a running bank as a table, and name any gaps.

The command runs at a low priority, and the bank keeps serving transfers.
"""

import argparse
import bz2
import gzip
import lzma
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import IO, Any, BinaryIO, Final

import msgspec
from rich.console import Console
from rich.progress import Progress

from consensus import project
from consensus.cli.common import command, target_bank
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.exports.history_export import Export
from consensus.client.exports.history_position import Position
from consensus.client.exports.history_reading import RESET_OR_RESTORED
from consensus.client.history import check_files
from consensus.client.operations.survey import survey
from consensus.supervisor.folder import replaced_durably
from consensus.supervisor.position_file import Piece, PositionError, PositionFile

NAME: Final = "history"
NICENESS: Final = 10
SYNC_BYTES: Final = 1 << 20
"""The exported file is synced each time it has grown by this many bytes.

Syncing a large file at once would stall the journals of nodes on the same disk.
"""
WORK_S: Final = 0.001
"""The export sleeps each time it has used this much CPU time.

A node may have to wait that long for the core that the export uses. So the value is less than the duration of
a transfer.
"""
REST_FACTOR: Final = 3
"""The export sleeps this many times as long as it has worked.

On a machine with few cores, a busy process would delay the nodes, however low its priority.
"""
COMPRESSORS: Final[dict[str, Callable[[Any], Any]]] = {
    ".gz": lambda file: gzip.GzipFile("", "wb", compresslevel=1, fileobj=file),
    ".bz2": partial(bz2.open, mode="wb"),
    ".xz": partial(lzma.open, mode="wb", preset=1),
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    task = parser.add_mutually_exclusive_group(required=True)
    task.add_argument(
        "file", type=Path, nargs="?", help="the table, as CSV; compressed if it ends in .gz, .bz2 or .xz"
    )
    task.add_argument(
        "--status", action="store_true", help="only say whether each node has filled the gaps of its history"
    )
    target_bank.add_arguments(parser)
    parser.add_argument(
        "--position",
        type=Path,
        metavar="POSITION",
        help="export only what came after the export that wrote this file, and update or create it",
    )
    parser.add_argument(
        "--partial", action="store_true", help="write the file even if a cluster is down or has no leader"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Export the history. The exit status is 1 if no file was written.

    With ``--status``, the exit status is 1 if a node does not answer, or is still fetching missing parts of
    its history.
    """
    return command.run(NAME, command.until_sigterm((_status if options["status"] else _export)(options)))


async def _export(options: dict[str, Any]) -> int:
    path: Path = options["file"]
    command.require_writable("FILE", path)
    if str(path) == "-" or (path.exists() and not path.is_file()) or path.suffix in (".zip", ".xlsx"):
        raise command.UsageError(f"FILE: must be a regular file for CSV, such as history.csv.gz, not {path}")
    if options.get("position"):
        return await _export_piece(options, path, options["position"])
    export = await _write(options, replaced_durably(path), start=None)
    for gap in export.gaps:
        command.print_error(NAME, gap)
    if options["json"]:
        gaps = msgspec.to_builtins(export.gaps)
        command.print_json({"transfers": export.transfers, "complete": not gaps, "gaps": gaps})
    else:
        sys.stdout.write(f"{_summary(path, export)}\n")
    return 0


async def _export_piece(options: dict[str, Any], path: Path, position_path: Path) -> int:
    command.require_writable("--position", position_path)
    if path.resolve() == position_path.resolve() or (position_path.exists() and not position_path.is_file()):
        raise command.UsageError(f"--position: must be a regular file other than FILE, not {position_path}")
    if "\ufffd" in os.fsencode(path.resolve()).decode(errors="replace"):  # the position holds it as JSON
        raise command.UsageError(f"FILE: with --position, its path must be UTF-8, not {str(path)!r}")
    with PositionFile(position_path) as position:
        earlier = _complete_earlier(position)
        if earlier and Path(earlier.file) == path.resolve():  # the same command is run again
            piece, earlier = earlier, None
        elif path.exists():
            raise command.UsageError(f"FILE: {path} exists, and an export with --position never replaces one")
        else:
            export = await _write(options, position.hidden_file(path), position.reached)
            piece = position.note_pending(path, export)
            if not position.complete(_warn):
                raise PositionError(f"{path} was made meanwhile, and stays. The position has not moved")
    if options["json"]:
        command.print_json(_document(piece) | {"earlier": earlier and _document(earlier)})
    else:
        sys.stdout.write(f"{_summary(path, piece)}\n")
    return 0


def _complete_earlier(position: PositionFile) -> Piece | None:
    if (piece := position.pending) is None:
        return None
    if position.complete(_warn):
        command.print_error(NAME, f"completed the interrupted export {_summary(Path(piece.file), piece)}")
        return piece
    command.print_error(
        NAME,
        f"the interrupted export {piece.file} was deleted, or its name is taken; this one has its transfers",
    )
    return None


async def _write(
    options: dict[str, Any], opened: AbstractContextManager[BinaryIO], start: Position | None
) -> Export:
    path: Path = options["file"]
    topology, secret = target_bank.locate(options)
    os.nice(NICENESS)  # nodes on this machine come first
    with _progress_bar() as on_progress:
        async with BankClient(topology, secret, name=NAME) as client:
            export = Export(client, on_progress, options["partial"], start)
            compressed = COMPRESSORS.get(path.suffix, nullcontext)
            try:
                with opened as file, compressed(file) as stream:
                    await export.write(_with_rests(_with_syncs(stream.write, file)))
            except OSError as error:
                raise OSError(f"{path} cannot be written: {error.strerror or error}") from error
    return export


@contextmanager
def _progress_bar() -> Iterator[Callable[[float], None]]:
    with Progress(console=Console(stderr=True), transient=True, disable=not sys.stderr.isatty()) as bar:
        task = bar.add_task("Exporting", total=1)
        yield lambda share: bar.update(task, completed=share)


def _warn(piece: Piece) -> None:
    if piece.began_anew:
        command.print_error(
            NAME, f"{RESET_OR_RESTORED}. Earlier exports may have transfers that are now undone"
        )
    for gap in piece.gaps:
        command.print_error(NAME, gap)


def _summary(path: Path, result: Export | Piece) -> str:
    verdict = "with gaps" if result.gaps else "complete"
    return f"{project.shell_path(path)}: {result.transfers:,} transfers, {verdict}"


def _document(piece: Piece) -> dict[str, Any]:
    return {**msgspec.to_builtins(piece), "complete": not piece.gaps}


def _with_syncs(write: Callable[[bytes], object], file: IO[bytes]) -> Callable[[bytes], None]:
    synced = 0

    def write_and_sync(data: bytes) -> None:
        nonlocal synced
        write(data)
        if file.tell() - synced >= SYNC_BYTES:
            file.flush()
            os.fsync(file.fileno())
            synced = file.tell()

    return write_and_sync


def _with_rests(write: Callable[[bytes], None]) -> Callable[[bytes], None]:
    rested_at_s = time.process_time()

    def write_and_rest(data: bytes) -> None:
        nonlocal rested_at_s
        write(data)
        if (worked_s := time.process_time() - rested_at_s) >= WORK_S:
            time.sleep(REST_FACTOR * worked_s)
            rested_at_s = time.process_time()

    return write_and_rest


async def _status(options: dict[str, Any]) -> int:
    if options.get("position"):
        raise command.UsageError("--position: goes with FILE, not with --status")
    async with AdminClient(*target_bank.locate(options)) as admin:
        try:
            await admin.follow()
            await check_files(admin)
            is_checked = True
        except TimeoutError, ConnectionError:
            command.print_error(NAME, "a node has not finished checking its files; ask again")
            is_checked = False
        histories = {id: node.history for id, node in (await survey(admin)).nodes.items()}
    if options["json"]:
        command.print_json(histories)
    else:
        sys.stdout.writelines(f"node {node}: {_describe(history)}\n" for node, history in histories.items())
    is_filled = all(history and not history["filling"] for history in histories.values())
    return 0 if is_filled and is_checked else command.EXIT_FAILED


def _describe(history: dict[str, Any] | None) -> str:
    if history is None:
        return "does not answer"
    words = ["filling" if history["filling"] else "filled", f"{history['bytes'] / 2**20:,.1f} MiB in files"]
    if history["missing_slots"]:
        words.append(f"lacks {history['missing_slots']:,} slots")
    if history["gives_way"]:
        words.append("gives way to payments, because the disk is nearly full")
    return ", ".join(filter(None, (*words, history["trouble"])))
