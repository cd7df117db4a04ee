"""Files that a release has loaded through its site. No later release may pay their rows again."""

import asyncio
from pathlib import Path

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.rest import SiteBackend
from tests.client.test_shell import Session
from tests.process.served import RunningBank

THROUGH_SITE = "73,161,1\n161,74,2\n75,76,100000\n"
"""The last row exceeds its payer's balance."""


def load_files(bank: RunningBank, data_dir: Path) -> list[str]:
    """Returns what each ``load`` prints."""

    async def load(backend, name: str, text: str) -> str:
        file = data_dir.parent / name
        file.write_text(text, encoding="utf-8")
        session = Session()
        session.shell = Shell(backend, session.shell._console)
        return " ".join((await session.type(f"load {file}")).split())

    return [asyncio.run(load(SiteBackend(bank.base, bank.token), "site.csv", THROUGH_SITE))]
