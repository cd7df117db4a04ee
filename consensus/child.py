"""Calls a function in a child process, where it holds up no other work and its memory is freed at once.

The parent pickles the call to the child's stdin. The child answers on stdout, with pickles that each follow
their length. It exits when its stdin closes, and so never outlives its parent.
"""

import os
import pickle
import pkgutil
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus import project

_LENGTH_BYTES: Final = 8


class ChildError(Exception):
    """The child has crashed, or its function has failed with something other than a ``ValueError``."""


async def run(
    function: str,
    *arguments: Any,
    on_told: Callable[[Any], None] = lambda message: None,
    environment: Mapping[str, str] = {},
    timeout_s: float | None = None,
) -> Any:
    """Return what ``function`` returns in a child, or raise its ``ValueError``. A cancellation kills it.

    The function is named as ``module:name``, so that the parent need not import it. ``on_told`` gets each
    message that the child passes to :func:`tell`.

    Raises:
        ChildError, TimeoutError: there is no result.
    """
    import asyncio  # here, so that the child starts sooner

    data = pickle.dumps(arguments)  # before the first wait, in which the caller's data may change
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", __name__, function),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
        cwd=project.folder(),
        env={**os.environ, **environment},
    )
    assert process.stdin is not None and process.stdout is not None
    try:
        process.stdin.write(data)
        async with asyncio.timeout(timeout_s):
            while True:
                length = int.from_bytes(await process.stdout.readexactly(_LENGTH_BYTES))
                kind, value = pickle.loads(await process.stdout.readexactly(length))
                if kind != "told":
                    break
                on_told(value)
    except asyncio.IncompleteReadError:
        raise ChildError(f"its process ended with status {await process.wait()}") from None
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()
    if kind == "returned":
        return value
    if kind == "refused":
        raise value
    failure = ChildError(value[-1].strip())
    failure.add_note("".join(value))
    raise failure


def call(function: str, *arguments: Any, **options: Any) -> Any:
    """Like :func:`run`, for a thread without an event loop."""
    import asyncio

    # uvloop refuses to start processes from two threads at once.
    return asyncio.run(run(function, *arguments, **options), loop_factory=asyncio.SelectorEventLoop)


def tell(message: Any) -> None:
    """In the child, send ``message`` to the parent's ``on_told``."""
    _send("told", message)


def _send(kind: str, value: Any) -> None:
    data = pickle.dumps((kind, value))
    sys.stdout.buffer.write(len(data).to_bytes(_LENGTH_BYTES) + data)
    sys.stdout.buffer.flush()


def _exit_when_stdin_closes() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(0)


def _main() -> None:
    arguments = pickle.load(sys.stdin.buffer)
    watcher = threading.Thread(target=_exit_when_stdin_closes, daemon=True)
    watcher.start()
    try:
        _send("returned", pkgutil.resolve_name(sys.argv[1])(*arguments))
    except ValueError as refusal:
        _send("refused", refusal)
    except Exception as error:
        _send("failed", traceback.format_exception(error))
    watcher.join()


if __name__ == "__main__":
    _main()
