"""The faults of a seed. Each is a coroutine that ends when the fault is over."""

import asyncio

from consensus.client.exclusive import BankBusyError
from consensus.client.operations.rollout import rollout
from consensus.history.holdings import Span, without
from tests.virtual.bank import until

KINDS = (
    "kill",
    "kill_cluster",
    "stop",
    "wipe",
    "pause",
    "slow_disk",
    "isolate",
    "cut",
    "reset",
    "kill_client",
)
TROUBLES = ("sleep", "hang", "lag", "damage")
"""Faults that bring back the past, or strike during a recovery. Only later seeds draw them."""
OF_PROGRAMS = ("kill_client",)
SPANS_S = (0.02, 0.3, 1.2, 3.5)
"""Shorter than a heartbeat, and longer than an election, a two-phase commit and a client's deadline."""


class Faults:
    """``programs`` has the process of each client program, by name.

    ``struck_s`` says when a fault first struck each cluster. ``only_copies`` has the slots of each cluster
    that no running node but a wiped one had in its history.
    """

    def __init__(self, bank, random, programs, seen):
        self._bank, self._random, self._programs, self._seen = bank, random, programs, seen
        self.struck_s = {}
        self.only_copies = {}
        self.has_resets = False
        self._wiped = set()
        self._down = set()
        self._laggards = []
        self._has_rolled_out = False

    async def run(self, kinds, gap_s, end_s):
        bank, random = self._bank, self._random
        if kinds == ("dead_former_owner",):  # the mover causes it
            return
        if kinds == ("dead_coordinator",):
            await self.dead_coordinator(end_s)
            return
        if kinds == ("stalled_participant",):
            await self.stalled_participant()
            return
        async with asyncio.TaskGroup() as group:
            while kinds and bank.loop.now + (wait_s := random.uniform(0, 2 * gap_s)) < end_s:
                await asyncio.sleep(wait_s)
                cluster, kind = random.choice(bank.topology.clusters), random.choice(kinds)
                leader = bank.leader(cluster.id)
                node = leader.me if leader and random.random() < 0.7 else random.choice(cluster.members)
                self._seen[f"fault {kind}"] += 1
                if kind not in OF_PROGRAMS:
                    self.struck_s.setdefault(cluster.id, bank.loop.now)
                group.create_task(getattr(self, kind)(node, *random.choices(SPANS_S, (12, 12, 5, 1))))

    async def kill(self, node, span_s):
        """End the process or the power: now, or amid the syncs of its next file, and perhaps of its start."""
        bank, random = self._bank, self._random
        if node in self._down:
            return
        self._down.add(node)
        if random.random() < 0.3:
            await self._kill_amid_syncs(node, SPANS_S[1])
        else:
            bank.kill(node, cuts_power=random.random() < 0.8)
        if random.random() < 0.2:
            bank.start(node)
            await self._kill_amid_syncs(node, SPANS_S[0])
        await self._start_later(node, span_s)

    async def _kill_amid_syncs(self, node, within_s):
        bank, process, end_s = self._bank, self._bank.processes[node], self._bank.loop.now + within_s
        bank.kill_at_sync(
            process, bank.folder_of(node), self._random.randint(1, 8), self._random.random() < 0.7
        )
        await until(lambda: process.is_dead or bank.loop.now > end_s, every_s=0.005)
        process.before_sync = lambda: None
        await asyncio.sleep(0)  # a cut in this very turn ends in the next
        self._seen["kill amid syncs"] += process.is_dead
        if not process.is_dead:
            bank.kill(node)

    async def kill_cluster(self, node, span_s):
        """Kill all nodes of a cluster, or a bare majority."""
        members = self._bank.topology.cluster_by_node[node].members
        members = self._random.sample(members, self._random.choice((len(members), len(members) // 2 + 1)))
        await asyncio.gather(*(self.kill(member, span_s) for member in members))

    async def stop(self, node, span_s):
        if node not in self._down:
            self._down.add(node)
            await self._bank.stop(node, cuts_power=True)
            await self._start_later(node, span_s)

    def _can_lose_data(self, node):
        """A learner counts as the cluster's one loss. A member that has missed a reset does not."""
        bank, members = self._bank, self._bank.topology.cluster_by_node[node].members
        if node in self._down or len(members) == 1 or not self._wiped.isdisjoint(members):
            return False
        if not self.has_resets:
            return True
        standings = [bank.nodes[member].standing for member in members if member in bank.nodes]
        return sum(each.votes for each in standings) == len(members)

    async def wipe(self, node, span_s):
        """A cluster loses one disk at most, and never its only one."""
        cluster = self._bank.topology.cluster_by_node[node]
        if self._can_lose_data(node):
            self._down.add(node)
            histories = {
                me: each.engine.history for me, each in self._bank.nodes.items() if me in cluster.members
            }
            own = histories.pop(node).holdings().spans if node in histories else [Span(1, 2**62)]
            others = [span for history in histories.values() for span in history.holdings().spans]
            self.only_copies[cluster.id] = [part for span in own for part in without(span, others)]
            self._bank.kill(node)
            self._bank.wipe(node)
            self._wiped.add(node)
            await self._start_later(node, span_s)

    async def damage(self, node, span_s):
        """Lose or spoil one file after a crash, and kill the repair. A cluster has one such loss at most."""
        bank, random = self._bank, self._random
        if not self._can_lose_data(node):
            return
        self._down.add(node)
        self._wiped.add(node)
        bank.kill(node)
        self._seen[f"damage: {bank.damage(node, random)}"] += 1
        while random.random() < 0.6:
            bank.start(node)
            await self._kill_amid_syncs(node, SPANS_S[0])
        await self._start_later(node, span_s)

    async def _start_later(self, node, span_s):
        await asyncio.sleep(span_s)
        self._bank.start(node)
        self._down.remove(node)

    async def pause(self, node, span_s):
        process = self._random.choice((self._bank.processes.get(node), self._some_program()))
        if process is not None:
            process.pause(span_s)
            await asyncio.sleep(span_s)

    async def sleep(self, node, span_s):
        """A node is paused through an election. It wakes cut off from its peers, with requests waiting."""
        bank, span_s = self._bank, span_s + SPANS_S[1]
        if node in bank.processes:
            bank.processes[node].pause(span_s)
            await self._part([node], bank.topology.cluster_by_node[node].members, span_s + SPANS_S[1])

    async def hang(self, node, span_s):
        """Some connections stall, and deliver what they hold after their successors have overtaken them."""
        for end in self._bank.network.ends:
            if node in end.link and self._random.random() < 0.3:
                end.hang(span_s)
        await asyncio.sleep(span_s)

    async def lag(self, node, span_s):
        """Cut off a minority of every cluster, always the same one. Operators and clients still reach it.

        Sometimes its elections are held, so that it goes on believing in its leader, or that it leads.
        """
        bank, random, span_s = self._bank, self._random, span_s + SPANS_S[1]
        if not self._laggards:
            size = bank.setup.nodes
            places = random.sample(range(size // 2 + 1), (size - 1) // 2)  # operators prefer low ids
            self._laggards = [each.members[place] for each in bank.topology.clusters for place in places]
        self.struck_s.update(dict.fromkeys(bank.topology.cluster_by_id, bank.loop.now) | self.struck_s)
        if random.random() < 0.5:
            for laggard in set(self._laggards) & bank.nodes.keys():
                bank.nodes[laggard].replica.paxos.hold(int(span_s * 1e6))
        await self._part(self._laggards, bank.topology.nodes, span_s)

    async def _part(self, inside, nodes, span_s):
        outside = [other for other in nodes if other not in inside]
        self._bank.network.cut(inside, outside, span_s)
        self._bank.network.cut(outside, inside, span_s)
        await asyncio.sleep(span_s)

    async def slow_disk(self, node, span_s):
        if node in self._bank.nodes:
            disk = self._bank.nodes[node].folder.files
            disk.sync_s = span_s / 2
            await asyncio.sleep(span_s / 2)
            disk.sync_s = self._bank.setup.sync_s
            await asyncio.sleep(span_s / 2)

    async def isolate(self, node, span_s):
        """Part a node or its whole cluster from the other nodes. Clients still reach both sides."""
        topology = self._bank.topology
        inside = self._random.choice(((node,), topology.cluster_by_node[node].members))
        await self._part(inside, topology.nodes, span_s)

    async def cut(self, node, span_s):
        """Cut one direction between a node and the clients, or the other nodes."""
        sides = [[node], list(self._random.choice((self._programs, self._bank.topology.nodes)))]
        self._random.shuffle(sides)
        self._bank.network.cut(*sides, span_s)
        await asyncio.sleep(span_s)

    async def reset(self, node, span_s):
        self._bank.network.reset(node)

    async def kill_client(self, node, span_s):
        for process in list(self._programs.values()):
            if self._random.random() < 0.5:
                process.kill()

    async def rollout(self, node, span_s):
        """Restart all nodes in turn, once in a run. This is not among ``KINDS``: it needs every node."""
        bank = self._bank
        if self._has_rolled_out:
            return
        self._has_rolled_out = True
        self.struck_s = dict.fromkeys(bank.topology.cluster_by_id, bank.loop.now) | self.struck_s
        async with bank.admin() as admin:
            command = asyncio.create_task(rollout(admin, report=lambda line: None))
            while not command.done():
                await asyncio.sleep(SPANS_S[0])
                for stopped in bank.topology.nodes.keys() - bank.processes.keys():
                    bank.start(stopped)
            try:
                command.result()
            except BankBusyError:
                self._has_rolled_out = False

    async def dead_coordinator(self, end_s):
        """Kill the last cluster while another one holds a lock for it. It stays down until the load ends."""
        bank, (*others, last) = self._bank, self._bank.topology.clusters

        def has_a_lock_elsewhere():
            states = (leader.replica.machine.state for each in others if (leader := bank.leader(each.id)))
            return any(tx.coordinator == last.id for state in states for tx in state.cross.prepared.values())

        await until(lambda: has_a_lock_elsewhere() or bank.loop.now > end_s, every_s=0.001)
        self._seen["fault dead_coordinator"] += 1
        self.struck_s[last.id] = bank.loop.now
        self._down.update(last.members)
        for node in last.members:
            bank.kill(node)
        await asyncio.gather(*(self._start_later(node, end_s - bank.loop.now) for node in last.members))

    async def stalled_participant(self):
        """Pause the last cluster for two lock waits, as soon as a long queue has formed in the first."""
        bank, (first, *_, last) = self._bank, self._bank.topology.clusters
        await until(lambda: len(bank.leader(first.id).replica.scheduler.waiters) > 100, every_s=0.001)
        self._seen["fault stalled_participant"] += 1
        self.struck_s[last.id] = bank.loop.now
        for node in last.members:
            bank.processes[node].pause(2 * bank.topology.timings.lock_wait_ms / 1e3)

    def _some_program(self):
        return self._random.choice(list(self._programs.values()) or [None])
