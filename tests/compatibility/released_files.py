"""Files that a release has loaded, with and without its site. No later release may pay their rows again."""

import asyncio
from pathlib import Path

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import local_backend
from consensus.cli.shell.rest import SiteBackend
from consensus.protocol import topology_file
from tests.client.test_shell import Session
from tests.process.served import RunningBank

THROUGH_SITE = "73,161,1\n161,74,2\n75,76,100000\n"
WITHOUT_SITE = "77,162,1\n162,78,2\n79,80,100000\n"
"""The last row of each exceeds its payer's balance."""


def load_files(bank: RunningBank, data_dir: Path) -> list[str]:
    """Returns what each ``load`` prints."""

    async def load(backend, name: str, text: str) -> str:
        file = data_dir.parent / name
        file.write_text(text, encoding="utf-8")
        session = Session()
        session.shell = Shell(backend, session.shell._console)
        return " ".join((await session.type(f"load {file}")).split())

    async def load_both() -> list[str]:
        topology = topology_file.load(data_dir / "nodes.yaml")
        secret = (data_dir / "secret").read_text(encoding="utf-8").strip()
        async with local_backend(topology, secret, folder=data_dir) as local:
            return [
                await load(SiteBackend(bank.base, bank.token), "site.csv", THROUGH_SITE),
                await load(local, "folder.csv", WITHOUT_SITE),
            ]

    return asyncio.run(load_both())
