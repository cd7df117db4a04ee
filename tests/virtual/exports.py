"""Exports the history in pieces, with kills in between. Together, the pieces must equal the whole."""

import asyncio
from collections import Counter

from consensus.client.errors import OperatorError
from consensus.client.exports.history_export import HEADER, Export
from consensus.supervisor.position_file import PositionFile
from tests.virtual.following import Follower
from tests.virtual.loop import current_process

STEPS = ("written", "noted", "named", "advanced")


class Killed(Exception):
    pass


class Archive:
    """A folder of pieces with their position. ``reported`` has what the exports have said of each file."""

    def __init__(self, bank):
        self.bank, self.folder = bank, bank.folder / "archive"
        self.folder.mkdir()
        self.reported = {}

    async def add(self, partial=False, killed_when=None, on_progress=lambda share: None):
        """Take the steps of the command. A kill releases the lock, and cleans up nothing."""

        def reach(step):
            if step == killed_when:
                raise Killed

        def report(piece):
            reach("named")
            self.reported[piece.file] = piece

        position = PositionFile(self.folder / "position").__enter__()
        current_process.get().at_kill.append(position._lock.close)
        try:
            assert not position.pending or position.complete(report)
            path = self.folder / f"{len(self.reported):04}.csv"
            async with self.bank.client() as client:
                export = Export(client, on_progress, partial, position.reached)
                with position.hidden_file(path) as file:
                    await export.write(file.write)
            reach("written")
            piece = position.note_pending(path, export)
            reach("noted")
            assert position.complete(report)
            reach("advanced")
            position.__exit__()
            return piece
        finally:
            position._lock.close()

    def rows(self, piece):
        with open(piece.file, "rb") as file:
            header, *rows = file
        assert (header, len(rows)) == (HEADER, piece.transfers)
        return rows

    async def check(self):
        """Add the last piece, and compare all with an export of the whole. Earlier ones have undone rows."""
        last, chunks = await self.add(), []
        async with self.bank.client() as client:
            await (whole := Export(client, lambda share: None, False)).write(chunks.append)
        files = {str(path) for path in self.folder.resolve().iterdir() if "position" not in path.name}
        assert files == set(self.reported), f"files without a report, or the reverse: {files}"
        pieces = [piece for piece in self.reported.values() if piece.incarnation == last.incarnation]
        assert sum(piece.began_anew for piece in pieces) == (len(pieces) < len(self.reported))
        in_pieces = Counter(row for piece in pieces for row in self.rows(piece))
        in_whole = Counter(b"".join(chunks[1:]).splitlines(keepends=True))
        earlier = [piece for piece in self.reported.values() if piece not in pieces]
        in_pieces.update(row for piece in earlier for row in self.rows(piece) if row in in_whole)
        lost = {gap.cause for piece in pieces for gap in piece.gaps} - {"restore", "unreachable"}
        lost_earlier = {gap.cause for piece in earlier for gap in piece.gaps} - {"restore", "unreachable"}
        assert lost or lost_earlier or not (lacking := in_whole - in_pieces), (
            f"the pieces lack {list(lacking)[:3]}"
        )
        if all(gap.cause == "restore" for gap in whole.gaps):
            assert not (extra := in_pieces - in_whole), f"the pieces have too much: {list(extra)[:3]}"
            assert not lost, f"the pieces name gaps that the whole does not have: {lost}"


class Exports(Archive):
    def __init__(self, world):
        super().__init__(world.bank)
        self._world, self._random = world, world.random("exports")
        self.bank.platter.sync_tree(self.folder)
        self._follower = Follower(world.bank)

    async def check(self):
        await super().check()
        await self._follower.check()

    async def exporter(self):
        """A program of the load. It kills its own process, at any moment, step or sync."""
        world, random, process = self._world, self._random, current_process.get()
        if random.random() < 0.7:  # the last kill was a power cut
            self.bank.platter.cut_power(self.folder)
        self.bank.kill_at_sync(process, self.folder, random.randint(1, 20))
        while world.is_open:
            await asyncio.sleep(random.uniform(0, 0.3))
            killer = self.bank.loop.call_later(random.choice((random.uniform(0, 0.03), 1e3)), process.kill)
            try:
                await self._follower.page(random.choice((1, 7, 100)))
                piece = await self.add(random.random() < 0.5, random.choice((None, None, *STEPS)))
                world.seen["piece with gaps" if piece.gaps else "piece"] += 1
            except Killed:
                world.seen["export killed"] += 1
                process.kill()
                await asyncio.Event().wait()
            except OperatorError as error:
                if not world.plan.faults or "position" in str(error):
                    raise
            killer.cancel()
