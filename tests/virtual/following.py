"""A program that reads the bank's commits from cursor to cursor."""

from collections import Counter

from consensus.client.exports.history_export import Export
from consensus.client.exports.history_page import Cursor, Page


class Follower:
    def __init__(self, bank):
        self.bank, self.cursor = bank, str(Cursor())
        self.commits, self.gaps = [], []

    async def page(self, limit=1_000):
        async with self.bank.client() as client:
            await client.reachable()
            await (page := Page(client, Cursor.parse(self.cursor), limit)).read()
        assert len(page.commits) <= limit
        self.cursor = str(page.next)
        self.commits += page.commits
        self.gaps += page.gaps
        return page

    async def rest(self, limit=1_000):
        """The legs of all commits that it has not read yet."""
        count = len(self.commits)
        while True:
            page = await self.page(limit)
            if page.next.is_at_end and all(gap.cause != "unreachable" for gap in page.gaps):
                return [commit.legs for commit in self.commits[count:]]

    async def check(self):
        """It has read no commit twice, and lacks none that an export has. It may have undone ones."""
        await self.rest()
        twice = [each for each, count in Counter((c.id, c.row) for c in self.commits).items() if count > 1]
        assert not twice, f"the pages repeat {twice[:3]}"
        chunks, exported, read = [], Counter(), Counter()
        async with self.bank.client() as client:
            await Export(client, lambda share: None, False).write(chunks.append)
        for row in b"".join(chunks[1:]).decode().splitlines():
            _, sender, receiver, amount, id = row.split(",")
            exported.update({(id, int(sender)): -int(amount)})
            exported.update({(id, int(receiver)): int(amount)})
        for commit in self.commits:
            read.update({(commit.id, account): delta for account, delta in commit.legs})
        if all(gap.cause in ("restore", "unreachable") for gap in self.gaps):
            wrong = [each for each in exported if read[each] != exported[each]]
            assert not wrong, f"the pages lack {wrong[:3]}"
