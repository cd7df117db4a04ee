"""The ``save`` functions of the programs: a store that may be slow, stall, and lose its program meanwhile."""

import asyncio

from tests.virtual.loop import current_process

SAVE_S = 0.001
SLOW_SAVES_S = (SAVE_S, 0.02, 0.3)
SLOW_SAVE_WEIGHTS = (12, 6, 1)
KILL_CHANCE = 0.05


class Saves:
    def __init__(self, world):
        self._world, self._random = world, world.random("saves")

    async def save(self, write):
        """Call ``write`` at some time during the save."""
        await self._wait()
        write()
        await self._wait()

    async def _wait(self):
        world, random = self._world, self._random
        if not (world.plan.has_bad_saves and world.is_open):
            await asyncio.sleep(SAVE_S)
            return
        (span_s,) = random.choices(SLOW_SAVES_S, SLOW_SAVE_WEIGHTS)
        await asyncio.sleep(span_s)
        # A program is most likely to be killed when it hangs.
        if random.random() < (0.5 if span_s == max(SLOW_SAVES_S) else KILL_CHANCE):
            process = current_process.get()
            world.seen[f"killed while it saves: {process.name.split()[0]}"] += 1
            process.kill()
            await asyncio.sleep(0)
