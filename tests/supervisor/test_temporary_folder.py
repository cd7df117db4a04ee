"""A temporary folder is deleted after SIGTERM, unless another handler has the signal."""

import asyncio
import signal
from pathlib import Path

import pytest

from consensus.supervisor.temporary_bank import temporary_folder


async def test_sigterm_deletes_the_folder_also_after_an_inner_one_has_ended() -> None:
    folders: list[Path] = []

    async def work() -> None:
        with temporary_folder() as outer:
            with temporary_folder() as inner:
                folders.extend((outer, inner))
            assert callable(signal.getsignal(signal.SIGTERM))
            signal.raise_signal(signal.SIGTERM)
            await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        await asyncio.create_task(work())
    assert [folder.exists() for folder in folders] == [False, False]
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


async def test_the_handler_of_a_server_stays() -> None:
    received: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _: received.append(number))
    with temporary_folder():
        signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGTERM)
    assert received == [signal.SIGTERM, signal.SIGTERM]
