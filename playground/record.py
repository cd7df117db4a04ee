"""``python -m playground.record``: records the map's redistribution anew, on a bank of real processes."""

import asyncio
import gzip
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec

from consensus.client.rest import RestApi
from consensus.supervisor.served_bank import runbank

RECORDING: Final = Path(__file__).with_name("redistribution.json.gz")
TIMEOUT_S: Final = 60.0


async def _content(api: RestApi) -> dict[str, Any]:
    """What a click on *Redistribute* leads to, as the ``Content`` that the map plays."""

    async def ask(path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        status, answer = await api.ask("POST" if body else "GET", path, body, timeout_s=TIMEOUT_S)
        if status >= 400:
            raise SystemExit(f"{path} answered {status}: {answer.get('detail')}")
        return answer

    async with asyncio.timeout(TIMEOUT_S):  # the site answers before it has heard from every cluster
        while not all(each["leader"] for each in (await ask("clusters/"))["results"]):  # noqa: ASYNC110
            await asyncio.sleep(1)
    run = await ask("redistributions/", {"traffic": "own", "background": True, "dry_run": False})
    path = f"redistributions/{run['id']}/"
    while not run["ended"]:
        await asyncio.sleep(1)
        run = await ask(path)
    if run["status"] != "done":
        raise SystemExit(f"The redistribution has ended as {run['status']}: {run['reason']}")
    batches: list[Any] = []
    page = await ask(f"{path}batches/")
    while page["batches"]:
        batches += page["batches"]
        page = await ask(f"{path}batches/?after={batches[-1]['number'] + 1}")
    picture = await ask(f"{path}picture/")
    return {"picture": picture, "run": page["redistribution"], "batches": batches, "series": run["series"]}


def main() -> None:
    with TemporaryDirectory() as folder, runbank(Path(folder, "bank"), "--no-ambient") as (url, _):
        content = asyncio.run(_content(RestApi(url)))
    RECORDING.write_bytes(gzip.compress(msgspec.json.encode(content), mtime=0))


if __name__ == "__main__":
    main()
