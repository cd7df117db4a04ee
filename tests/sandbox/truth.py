"""What is true in a sandbox, found without its narrator, and what each kind of its facts claims.

A :class:`Witness` taps the nodes' disks and steps. From the disks it computes what is chosen, by the
definition: a majority has accepted the value in one ballot.
"""

from collections import defaultdict
from itertools import dropwhile
from typing import NamedTuple

from consensus.core.bank.migration_state import Phase
from consensus.core.scheduler.requests import Prepare
from consensus.core.step_io import Receive
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import client, entries, migration, paxos, txn
from consensus.protocol.messages.records import AcceptedValue, ChosenValue
from consensus.protocol.types import TxId
from consensus.protocol.vocabulary import ENTRIES, MESSAGES
from consensus.sandbox.records import records_in
from consensus.sandbox.scene import SESSION
from consensus.sandbox.words import is_worth_naming
from tests.sandbox.arrows import Arrows

ANSWERS = {
    migration.MoveInstall: (migration.Step.INSTALLED, migration.Step.ACTIVE, migration.MoveActivate),
    migration.MoveFlip: (migration.MoveActivate,),
    migration.MoveRollback: (migration.Step.DROPPED,),
}
"""For each message of a move's source, its answers: the step of a reply, or another kind of message."""


class Sent(NamedTuple):
    source: int
    target: int
    message: object


class Witness:
    """``sent``, ``got``, ``replies``, ``written``, ``synced`` and ``events`` start anew at each beat."""

    def __init__(self, bank):
        self.bank = bank
        self.acceptors = defaultdict(set)
        self.chosen = frozenset()
        """Each as (cluster, slot, value)."""
        self.ever_sent, self.ever_got, self.ever_replied, self.ever_events = [], [], [], []
        self.term = defaultdict(list)
        """By node: what it has got and sent since it began to serve as the leader."""
        self.outcomes_claimed = {}
        self.first_words = {}
        """By participant and attempt: whether it has first voted yes, or has first told a peer to abort."""
        for node in bank.nodes.values():
            for slot, entry in self.log(node.id).items():  # the opening of the bank
                self._accept(node.id, slot, entry.ballot, entry.value)
            self._tap(node)
        self.next_beat()

    def _tap(self, node):
        step, finish_write = node.step, node.disk.finish_write

        def tapped_step(now_us, input):
            if not node.replica.established:
                self.term[node.id].clear()
            if type(input) is Receive:
                got = [Sent(input.sender, node.id, message) for message in input.messages]
                self.term[node.id] += got if node.replica.established else []
                self.got += got
                self.ever_got += got
            outputs, sends = step(now_us, input)
            sent = [Sent(node.id, target, send.message) for send in sends for target in send.to]
            self.term[node.id] += sent
            self.sent += sent
            self.ever_sent += sent
            self.replies += [(node.id, reply.message) for reply in outputs.replies]
            self.ever_replied += [reply.message for reply in outputs.replies]
            self.written += [(node.id, append.record) for append in outputs.persist]
            events = [(node.id, event.kind, event.fields) for event in outputs.events]
            self.events += events
            self.ever_events += events
            return outputs, sends

        def tapped_write():
            position, records = finish_write()
            self.synced += [(node.id, record) for record in records]
            for record in records:
                if type(record) is AcceptedValue:
                    self._accept(node.id, record.slot, record.ballot, record.value)
            return position, records

        node.step, node.disk.finish_write = tapped_step, tapped_write

    def next_beat(self):
        self.sent, self.got, self.replies, self.written, self.events = [], [], [], [], []
        self.synced = []
        self.was_chosen = self.chosen
        self.logs_before = {node: self.log(node) for node in self.bank.nodes}
        self.led = {node: self.replica(node).leader.ballot for node in self.bank.nodes if self.leads(node)}
        self.was_up = {node for node in self.bank.nodes if self.replica(node)}
        self.was_dirty = {node for node, each in self.bank.nodes.items() if each.disk.dirty}
        self.locks_before = {cluster: dict(state.cross.locks) for cluster, state in self.bank.ahead.items()}

    # --- Paxos ---

    def _accept(self, node, slot, ballot, value):
        cluster = self.home(node)
        self.acceptors[cluster, slot, ballot, value].add(node)
        if self.is_majority(cluster, self.acceptors[cluster, slot, ballot, value]):
            self.chosen |= {(cluster, slot, value)}

    def chosen_slots(self, cluster):
        return {slot for its, slot, _ in self.chosen if its == cluster}

    def gaps(self, cluster):
        slots = self.chosen_slots(cluster)
        return sorted(set(range(1, max(slots))) - slots)

    def home(self, node):
        return self.bank.topology.cluster_by_node[node].id

    def members(self, cluster):
        return self.bank.topology.cluster_by_id[cluster].members

    def up(self, cluster):
        return [node for node in self.members(cluster) if self.replica(node)]

    def is_majority(self, cluster, nodes):
        return 2 * len(set(nodes)) > len(self.members(cluster))

    def replica(self, node):
        return self.bank.nodes[node].replica

    def leads(self, node):
        return self.replica(node) is not None and self.replica(node).leader is not None

    def log(self, node):
        if (replica := self.replica(node)) is None:
            return {}
        log = replica.acceptor.log
        held = {slot: log.get(slot) for slot in range(1, log.last + 1)}
        return {slot: paxos.SlotValue(slot, e.ballot, e.chosen, e.value) for slot, e in held.items() if e}

    def knows(self, node, slot, value):
        entry = self.log(node).get(slot)
        return entry is not None and entry.chosen and entry.value == value

    def says(self, node, kind, target=0):
        return [
            each.message
            for each in self.sent
            if each.source == node and type(each.message) is kind and target in (0, each.target)
        ]

    def hears(self, node, kind):
        return [each.message for each in self.got if each.target == node and type(each.message) is kind]

    def accepts(self, node):
        """By slot, what the node has accepted in this beat."""
        return {each.slot: each for who, each in self.written if who == node and type(each) is AcceptedValue}

    def reports(self, node, ballot):
        """By slot. A candidate's promise to itself is no message: it reports the log that it had."""
        if node == ballot.node:
            return self.logs_before[node] or self.log(node)
        sent = [each.message for each in self.ever_sent if each.source == node]
        promises = [each for each in sent if type(each) is paxos.Promise and each.ballot == ballot]
        assert promises, f"n{node} has not promised {ballot}"
        return {entry.slot: entry for promise in promises for entry in promise.entries}

    # --- the bank ---

    def request(self, letter):
        return self.bank.client.requests[ord(letter) - ord("A")]

    def state(self, cluster):
        return self.bank.ahead[cluster]

    def holder(self, name, locks):
        tx = locks.get(self.bank.shape.account_named(name))
        return tx and chr(ord("A") + tx.number - 1)

    def stored_status(self, letter):
        """The outcome in the log of any cluster. With a rule off, only the client may have it."""
        stored = (
            each.sessions[SESSION].outcomes.get(_tx(letter).number) for each in self.bank.ahead.values()
        )
        return next(outcome.status for outcome in (*stored, self.request(letter).outcome) if outcome)

    @property
    def forgets_outcomes(self):
        """Then a transfer can end more than once, and only events tell how."""
        return self.bank.watchman is not None and self.bank.watchman.rule == "once"

    def rows(self, node, kind, letter):
        """The rows about a request that the node has sent, each with the cluster to which it went."""
        return [
            (self.home(each.target), row)
            for each in self.sent
            if each.source == node and type(each.message) is kind
            for row in each.message.rows
            if row.number == _tx(letter).number
        ]


def _tx(letter):
    return TxId(SESSION, ord(letter) - ord("A") + 1)


def _held(f):
    return list(zip(f.slots, f.values, strict=True))


def _entries(f, kind):
    return [entry for entry in decode_batch(f.values[0]).entries if type(entry) is kind]


def _ends_in(events, letter):
    """For each time that a node has applied the request's end: "committed", or else why not."""
    applied = [
        fields for _, kind, fields in events if kind == "tx.apply" and fields["tx"] == str(_tx(letter))
    ]
    return {each.get("why") or each["outcome"] for each in applied}


class Claims:
    """A method for each kind of fact, ``f``, returns whether it is true. ``f`` is part of ``caption``."""

    def __init__(self, witness, move, caption, fact):
        self.w, self.move, self.caption, self.f = witness, move, caption, fact
        self.node = fact.nodes[0] if fact.nodes else 0
        self.cluster = fact.clusters[0] if fact.clusters else self.node and witness.home(self.node)
        self.tx = fact.txs[0] if fact.txs else ""
        self.replica = self.node and witness.replica(self.node)
        self.network = witness.bank.network

    def hold(self):
        verb, _, what = self.f.kind.partition(" ")
        return getattr(self, f"move_{verb}")(what) if what else getattr(self, verb)()

    def _fact(self, *kinds):
        return next((each for each in self.caption if each.kind in kinds), None)

    # --- moves ---

    def invitation(self):
        return not self.move

    def dies(self):
        return self.node in self.w.was_up and not self.replica

    def leader_dies(self):
        return self.dies() and self.node in self.w.led

    def dies_unwritten(self):
        return self.dies() and self.node in self.w.was_dirty

    def _counts_those_up(self):
        return (self.f.number, self.f.total) == (
            len(self.w.up(self.cluster)),
            len(self.w.members(self.cluster)),
        )

    def majority_up(self):
        return self._counts_those_up() and 2 * self.f.number > self.f.total

    def minority_up(self):
        return self._counts_those_up() and 2 * self.f.number <= self.f.total

    def dies_written(self):
        return self.dies_unwritten() and any(who == self.node for who, _ in self.w.synced)

    def loads_checkpoint(self):
        return self.w.bank.nodes[self.node].disk.checkpoint_slot > 0

    def redoes(self):
        """Every record that was on the disk behind the checkpoint is applied."""
        first = max(
            self.w.bank.first_slot[self.cluster], self.w.bank.nodes[self.node].disk.checkpoint_slot + 1
        )
        anew = self.w.accepts(self.node)
        found = {
            slot: value
            for cluster, slot, value in self.w.was_chosen
            if cluster == self.cluster and slot >= first and (slot not in anew or anew[slot].value == value)
        }
        count = sum(len(records_in(value)) for value in found.values())
        return count == self.f.number and self.replica.applied >= max(found)

    def checkpoints(self):
        return self.w.bank.nodes[self.node].disk.checkpoint_slot == self.replica.applied

    def watches(self):
        return self.move == "watch disks"

    def released_early(self):
        return self.unlocks() and _tx(self.tx) in self.replica.machine.state.cross.prepared

    def sent_early(self):
        senders = {each.source for each in self.w.sent if MESSAGES[type(each.message)].noun == self.f.word}
        return all(node in senders and self.w.bank.nodes[node].disk.dirty for node in self.f.nodes)

    def overdrawn(self):
        account = self.w.bank.shape.account_named(self.f.accounts[0])
        owner = self.w.bank.topology.initial_owner(account).id
        return self.w.state(owner).accounts[account].balance == -self.f.number < 0

    def is_back(self):
        return self.replica and self.node not in self.w.was_up

    def restarts(self):
        return self.replica and self.node in self.w.was_up and self.move == f"restart {self.node}"

    def starts_blank(self):
        return self.replica.acceptor.learner

    def wiped(self):
        return not self.replica and self.move == f"wipe {self.node}"

    def isolated(self):
        return not any(self.w.bank.reaches(self.node, other) for other in self.w.bank.nodes)

    def still_leads(self):
        return self.w.leads(self.node)

    def connected(self):
        return self.node not in self.network.isolated

    def timer(self):
        return self.move == f"announce {self.node}"

    def forced(self):
        return self.move == f"stand {self.node}"

    def waits(self):
        return self.move == f"wait {self.node}"

    def stalls(self):
        return self.node in self.w.bank.stuck

    def unstalls(self):
        return not self.stalls()

    def cut(self):
        return self.network.faults.get(self.network.link_of(*self.f.nodes), "mend") == self.f.kind

    slow = mend = cut

    def healed(self):
        bank = self.w.bank
        return all(bank.reaches(a, b) for a in bank.nodes for b in bank.nodes) and not bank.stuck

    def _is_named(self, messages):
        ends = (self.node, self.f.other)
        return any(
            (each.source, each.target) == ends and MESSAGES[type(each.message)].noun == self.f.word
            for each in messages
        )

    def arrives(self):
        return self._is_named(self.w.got)

    def arrives_in_vain(self):
        return not self.w.got

    def arrives_at_crash(self):
        return self.arrives() and self.move.endswith(" crash")

    def left_early(self):
        return self._is_named(self.w.sent)

    def held(self):
        return self._is_named(trip for trip in self.network.trips if trip.is_held)

    def lost(self):
        return self.move.startswith(f"drop {self.node}-{self.f.other} ")

    def doubled(self):
        return self._is_named(self.network.trips[-1:])

    def pays(self):
        return self.w.request(self.tx).node == self.node

    def retries(self):
        return self.pays() and self.w.request(self.tx).tries > 1

    def reads(self):
        return self.move == f"{self.f.kind[:-1]} {self.node} {self.f.accounts[0]}"

    peeks = reads

    def is_down(self):
        return not self.replica

    def shall_move(self):
        return self.move.startswith("move ") and self.move.endswith(f" {self.cluster}")

    # --- elections ---

    def _has_stepped_down(self):
        return self.node in self.w.led and not self.w.leads(self.node)

    def _has_fired(self, name):
        return any(
            (node, kind, fields.get("name")) == (self.node, "timer.fire", name)
            for node, kind, fields in self.w.events
        )

    def majority_lost(self):
        return self._has_stepped_down() and self._has_fired(self.f.kind)

    disk_stalled = majority_lost

    def deposed(self):
        own = self.w.led[self.node]
        met = [getattr(each.message, "ballot", own) for each in self.w.got if each.target == self.node]
        return self._has_stepped_down() and max(met, default=own) > own

    def caught_up(self):
        return not self.replica.acceptor.learner

    def rival(self):
        leader = self.w.replica(self.f.other).leader
        on_link = [
            each for each in self.network.trips if (each.source, each.target) == (self.node, self.f.other)
        ]
        return any(getattr(each.message, "ballot", leader.ballot) > leader.ballot for each in on_link)

    def silence(self):
        return self._has_fired("election") and self.f.other in self.w.members(self.cluster)

    def times_out(self):
        return self._has_fired("election") and self.w.says(self.node, paxos.PreVote)

    def would_vote(self):
        return all(
            any(reply.granted for reply in self.w.says(node, paxos.PreVoteReply, self.f.other))
            for node in self.f.nodes
        )

    def stands(self):
        return self.f.ballot in [each.ballot for each in self.w.says(self.node, paxos.Prepare)]

    def stands_stalled(self):
        return self.replica.acceptor.promised == self.f.ballot and not self.stands()

    def promises(self):
        return all(
            self.f.ballot in [each.ballot for each in self.w.says(node, paxos.Promise)]
            and self.w.replica(node).acceptor.promised >= self.f.ballot
            for node in self.f.nodes
        )

    def promises_blank(self):
        return self.promises() and not any(self.w.reports(node, self.f.ballot) for node in self.f.nodes)

    def _campaign(self):
        """The ballot that the caption is about, and the nodes that it says have promised it."""
        earlier = self.caption[: self.caption.index(self.f) + 1]
        told = next(
            each for each in reversed(earlier) if each.kind in ("promises", "elected", "elected_alone")
        )
        return told.ballot if told.kind == "promises" else self.w.replica(
            told.other
        ).leader.ballot, told.nodes

    def _reported(self, slot):
        ballot, nodes = self._campaign()
        return {node: entry for node in nodes if (entry := self.w.reports(node, ballot).get(slot))}

    def reports(self):
        is_known = self.f.kind == "reports_known"
        return all(
            (entry := self._reported(slot).get(node))
            and (entry.value, entry.chosen) == (value, is_known)
            and (is_known or entry.ballot == self.f.ballot)
            and self._tells_all_reports(slot)
            for node in self.f.nodes
            for slot, value in _held(self.f)
        )

    reports_known = reports

    def _tells_all_reports(self, slot):
        told = [
            each for each in self.caption if each.kind in ("reports", "reports_known") and slot in each.slots
        ]
        return {node for each in told for node in each.nodes} >= self._reported(slot).keys()

    def reports_nothing(self):
        return not any(self.w.reports(node, self._campaign()[0]) for node in self.f.nodes)

    def reports_more(self):
        return all(map(self._reported, self.f.slots))

    def refuses(self):
        return all(
            paxos.Nack(self.f.ballot) in self.w.says(node, paxos.Nack, self.f.other)
            and any(
                each[:2] == (self.f.other, node)
                and MESSAGES[type(each.message)].noun == self.f.word
                and each.message.ballot < self.f.ballot
                for each in self.w.got
            )
            for node in self.f.nodes
        )

    def elected(self):
        ballot = self.w.replica(self.f.other).leader.ballot
        promises = [each for each in self.w.ever_got if type(each.message) is paxos.Promise]
        promised = {self.f.other, *(each.source for each in promises if each.message.ballot == ballot)}
        return promised >= set(self.f.nodes) and self.w.is_majority(self.cluster, self.f.nodes)

    def elected_alone(self):
        return self.w.leads(self.f.other) and len(self.w.members(self.cluster)) == 1

    def _best(self, slot):
        return max(self._reported(slot).values(), key=lambda entry: (entry.chosen, entry.ballot))

    def proposes_again(self):
        return self.proposes() and all(self._best(slot).value == value for slot, value in _held(self.f))

    def proposes_own(self):
        return self.proposes_again() and all(self.node in self._reported(slot) for slot in self.f.slots)

    def highest_wins(self):
        return self.proposes_again() and not self._best(self.f.slots[0]).chosen

    def known_wins(self):
        return self.proposes_again() and self._best(self.f.slots[0]).chosen

    def disregards(self):
        is_off = self.w.bank.watchman is not None
        return (
            is_off and self.proposes() and self._best(self.f.slots[0]).value == self.f.old != self.f.values[0]
        )

    def _proposed_freely(self):
        assert not any(map(self._reported, self.f.slots))
        return [decode_batch(self.w.accepts(self.node)[slot].value).entries for slot in self.f.slots]

    def fills_gap(self):
        return not any(self._proposed_freely())

    def opens_term(self):
        return type(self._proposed_freely()[0][0]) is entries.NewView

    # --- rounds ---

    def _is_accepted_by(self, node):
        accepted = self.w.accepts(node)
        return all(slot in accepted and accepted[slot].value == value for slot, value in _held(self.f))

    def proposes(self):
        return (
            self._is_accepted_by(self.node)
            and self.w.accepts(self.node)[self.f.slots[0]].ballot.node == self.node
        )

    def proposes_transfer(self):
        return self.proposes() and self.f.values[0] in [
            each.value for each in self.w.says(self.node, paxos.Accept)
        ]

    def _writes_and_answers(self):
        """The (on disk, answered) of each node and slot."""
        assert all(map(self._is_accepted_by, self.f.nodes))
        return {
            (
                node in self.w.acceptors[self.cluster, slot, self.w.accepts(node)[slot].ballot, value],
                slot in [each.slot for each in self.w.says(node, paxos.Accepted)],
            )
            for node in self.f.nodes
            for slot, value in _held(self.f)
        }

    def accepts(self):
        return self._writes_and_answers() == {(True, True)}

    def breaks_promise(self):
        lowest = min(each.ballot for each in self.w.accepts(self.node).values())
        return self.w.bank.watchman is not None and lowest < self.f.ballot == self.replica.acceptor.promised

    def cannot_write(self):
        return self._writes_and_answers() == {(False, False)}

    def answers_unwritten(self):
        return self._writes_and_answers() == {(False, True)}

    def replaces(self):
        ((slot, value),) = _held(self.f)
        for node in self.f.nodes:
            written = [each for who, each in self.w.written if who == node]
            records = [
                each for each in written if type(each) in (AcceptedValue, ChosenValue) and each.slot == slot
            ]
            before = [each.value for each in (self.w.logs_before[node].get(slot), *records[:-1]) if each]
            assert (self.f.old in before, records[-1].value) == (True, value)
            assert type(records[-1]) is (AcceptedValue if self.f.kind == "replaces" else ChosenValue)
        return self.f.old != value

    corrects = replaces

    def _is_open(self):
        is_whole = self.f.total == len(self.w.members(self.cluster))
        return is_whole and self.f.slots[0] not in self.w.chosen_slots(self.cluster)

    def _counts_acceptors(self):
        counts = {
            len(self.w.acceptors[self.cluster, slot, self.f.ballot, value]) for slot, value in _held(self.f)
        }
        return counts == {self.f.number}

    def too_few(self):
        return self._is_open() and self._counts_acceptors()

    def scattered(self):
        ((slot, value),) = _held(self.f)
        held = [self.w.log(node).get(slot) for node in self.w.members(self.cluster)]
        return self._is_open() and self.f.number == sum(entry.value == value for entry in held if entry)

    def _choices(self):
        return {(self.cluster, *each) for each in _held(self.f)}

    def _is_chosen(self):
        return self._choices() <= self.w.chosen

    def _is_newly_chosen(self):
        return self._is_chosen() and self._choices().isdisjoint(self.w.was_chosen)

    def chosen_in(self):
        is_known = any(
            self.w.knows(node, *each) for node in self.w.up(self.cluster) for each in _held(self.f)
        )
        return self._is_newly_chosen() and not is_known

    def chosen(self):
        return self.chosen_in() and self._counts_acceptors()

    def chosen_before(self):
        return self._choices() <= self.w.was_chosen

    def chosen_twice(self):
        return self._is_newly_chosen() and (self.cluster, self.f.slots[0], self.f.old) in self.w.chosen

    def gap(self):
        return list(self.f.slots) == self.w.gaps(self.cluster)

    def counts(self):
        (slot,), leader = self.f.slots, self.replica.leader
        heard = {
            each.source
            for each in self.w.ever_got
            if each[1:] == (self.node, paxos.Accepted(leader.ballot, slot))
        }
        own = self.w.acceptors[self.cluster, slot, leader.ballot, self.w.log(self.node)[slot].value] & {
            self.node
        }
        return self.f.number == len(heard | own) < self.f.total == len(self.w.members(self.cluster)) // 2 + 1

    def _knows(self):
        return all(self.w.knows(self.node, *each) for each in _held(self.f))

    def applies(self):
        return self._is_chosen() and self._knows() and self.replica.applied >= self.f.slots[-1]

    def learns(self):
        knew = self.w.logs_before[self.node]
        return self.applies() and not any(slot in knew and knew[slot].chosen for slot in self.f.slots)

    def presumes(self):
        return self._knows() and self._choices().isdisjoint(self.w.chosen)

    def logs(self):
        return self.applies() and len(self.w.members(self.cluster)) == 1

    def cannot_apply(self):
        return (
            self._is_chosen()
            and self._knows()
            and self.replica.applied + 1 == self.f.number < self.f.slots[0]
        )

    def serves(self):
        return self.replica.leads

    def announces(self):
        return self.f.slots[0] in [each.watermark for each in self.w.says(self.node, paxos.Commit)]

    def fetches(self):
        return paxos.Fetch(self.f.slots[0], self.f.slots[-1]) in self.w.says(self.node, paxos.Fetch)

    def supplies(self):
        supplied = [each.entries for each in self.w.says(self.node, paxos.Chosen)]
        return self.f.slots in [tuple(entry.slot for entry in each) for each in supplied]

    def fills_log(self):
        return self.replica.acceptor.log.watermark >= self.f.slots[0]

    # --- transactions ---

    def _goes_to_its_clusters(self, kind):
        return all(
            {to for to, _ in self.w.rows(self.node, kind, tx)} == set(self.f.clusters) for tx in self.f.txs
        )

    def asks_votes(self):
        return self.proposes() and self._goes_to_its_clusters(txn.TxPrepare)

    def asks_too(self):
        return self._goes_to_its_clusters(txn.TxPrepare)

    def informs(self):
        return self._goes_to_its_clusters(txn.TxDecision)

    def _proposes_prepare(self):
        return self.proposes() and _entries(self.f, entries.PartPrepare)

    def round_before_vote(self):
        state, proposed = self.replica.machine.state, self._proposes_prepare()
        asked = {account for entry in proposed or () for row in entry.rows for account in row.legs[::2]}
        return proposed and asked <= state.accounts.keys() - state.moves.migrating.keys()

    def round_though_gone(self):
        return self._proposes_prepare() and self._accounts().isdisjoint(self.replica.machine.state.accounts)

    def round_though_frozen(self):
        return self._proposes_prepare() and self._are_frozen()

    def logs_decision(self):
        return self.proposes() and _entries(self.f, entries.PartDecide)

    def _votes(self):
        """By each cluster that was asked: whether the coordinator has had a yes (True) or a no from it."""
        number, asked = _tx(self.tx).number, self.w.state(self.cluster).cross.prepared[_tx(self.tx)]
        votes = {cluster: set() for cluster in asked.homes if cluster != self.cluster}
        for each in self.w.ever_got:
            if each.target == self.node and type(each.message) is txn.TxVote:
                rows = [
                    row
                    for row in each.message.rows
                    if (row.number, row.attempt_slot) == (number, asked.attempt_slot)
                ]
                votes.get(each.message.participant, set()).update(not row.status for row in rows)
        return votes.values()

    def all_ready(self):
        return self.proposes() and all(True in votes for votes in self._votes())

    def one_no(self):
        return self.proposes() and any(False in votes for votes in self._votes())

    def vote_overdue(self):
        return self.proposes() and not all(self._votes())

    def _logged(self, node, kind, tx):
        """The rows about a request in the entries of that kind that the node's cluster has chosen."""
        values = [value for cluster, _, value in self.w.chosen if cluster == self.w.home(node)]
        found = [each for value in values for each in decode_batch(value).entries if type(each) is kind]
        return [row for each in found for row in each.rows if row.number == _tx(tx).number]

    def _ever(self, messages, kind, tx):
        """As (from cluster, to cluster, row), for each row about the request that has left its cluster."""
        return [
            (self.w.home(each.source), self.w.home(each.target), row)
            for each in messages
            if type(each.message) is kind and self.w.home(each.source) != self.w.home(each.target)
            for row in each.message.rows
            if row.number == _tx(tx).number
        ]

    def _have_all_answered(self, question, answer, tx, attempt):
        sent, got = self._ever(self.w.ever_sent, question, tx), self._ever(self.w.ever_got, answer, tx)
        asked = {to for by, to, row in sent if (by, row.attempt_slot) == (self.cluster, attempt)}
        agreeing = [(by, to, row.attempt_slot) for by, to, row in got if not getattr(row, "status", 0)]
        return asked and all((each, self.cluster, attempt) in agreeing for each in asked)

    def all_yes(self):
        attempt = self.w.state(self.cluster).cross.unfinished[_tx(self.tx)].attempt_slot
        return self._have_all_answered(txn.TxPrepare, txn.TxVote, self.tx, attempt)

    def ends(self):
        node = self.w.members(self.cluster)[0]
        return all(
            (rows := self._logged(node, entries.Finish, tx))
            and all(self._have_all_answered(txn.TxPrepare, txn.TxAck, tx, row.attempt_slot) for row in rows)
            for tx in self.f.txs
        )

    def acknowledges(self):
        return set(self.f.clusters) <= {to for to, _ in self.w.rows(self.node, txn.TxAck, self.tx)}

    def cannot_prepare(self):
        return self.w.accepts(self.node) and not self._is_prepared() and 0 not in self._statuses()

    def _has_variant(self, name):
        return name in self.w.bank.variants.on

    def proposes_abort(self):
        has_asked = self.w.rows(self.node, txn.TxPrepare, self.tx)
        is_abort = _entries(self.f, entries.Decide)[0].rows[0].status
        return self._has_variant("abort-on-restart") and self.proposes() and is_abort and not has_asked

    def aborts_on_restart(self):
        return self._has_variant("abort-on-restart") and all(
            _tx(tx) in self.w.locks_before[self.cluster].values()
            and any(row.status for row in self._logged(self.node, entries.Decide, tx))
            and not self.w.outcomes_claimed.setdefault(tx, False)
            for tx in self.f.txs
        )

    def could_abort(self):
        return self._fact("takes_up") and not self._has_variant("abort-on-restart")

    def finds_doubt(self):
        return self._is_prepared() and all(
            self._logged(self.node, entries.PartPrepare, tx) for tx in self.f.txs
        )

    def _peers_ask(self):
        return self._has_variant("ask-peers") or self._has_variant("cooperative")

    def _reaches_peers(self, kind):
        return self._peers_ask() and all(
            set(self.f.clusters) <= {to for to, _ in self.w.rows(self.node, kind, tx)}
            and set(self.f.clusters) <= {to for _, to, _ in self._ever(self.w.ever_sent, txn.TxPrepare, tx)}
            for tx in self.f.txs
        )

    def asks_peers(self):
        return self._reaches_peers(txn.TxResolve) and self.in_doubt()

    def passes_on(self):
        return self._reaches_peers(txn.TxDecision) and all(
            row in self._logged(self.node, entries.PartDecide, tx) and row.commit == (self.f.word == "commit")
            for tx in self.f.txs
            for _, row in self.w.rows(self.node, txn.TxDecision, tx)
        )

    def does_not_know(self):
        return self._reaches_peers(txn.TxPending)

    def _has_voted_yes(self, cluster, attempt):
        votes = self._ever(self.w.ever_sent, txn.TxVote, self.tx)
        return any((by, row.attempt_slot, row.status) == (cluster, attempt, 0) for by, _, row in votes)

    def may_abort(self):
        (entry,) = _entries(self._fact("logs") if self.f.kind == "may_abort" else self.f, entries.PartDecide)
        (row,) = entry.rows
        is_free = not row.commit and not self._has_voted_yes(self.cluster, row.attempt_slot)
        return self._has_variant("cooperative") and is_free

    def proposes_own_abort(self):
        return self.proposes() and self.may_abort()

    def peer_could_abort(self):
        doubts = [state.cross.prepared.get(_tx(self.tx)) for state in self.w.bank.ahead.values()]
        return not self._has_variant("cooperative") and any(
            not any(self._has_voted_yes(cluster, each.attempt_slot) for cluster in self.f.clusters)
            for each in doubts
            if each and not each.coordinates
        )

    def waited_too_long(self):
        return self.proposes() and _entries(self.f, entries.Abort)[0].reason == client.Status.LOCK_TIMEOUT

    def _holders(self, locks=None):
        locks = self.w.state(self.cluster).cross.locks if locks is None else locks
        return {self.w.holder(name, locks) for name in self.f.accounts}

    def locks(self):
        ends_at_once = any(
            each.txs == self.f.txs and each.kind.startswith(("commits", "aborts")) for each in self.caption
        )
        return self._holders() == {self.tx} or ends_at_once

    def commits(self):
        if self.w.forgets_outcomes:
            return "committed" in _ends_in(self.w.events, self.tx)
        return self.w.stored_status(self.tx) == 0 and self.w.outcomes_claimed.setdefault(self.tx, True)

    def aborts(self):
        if self.w.forgets_outcomes:
            return self.f.word in _ends_in(self.w.events, self.tx)
        is_stored = client.reason_name(self.w.stored_status(self.tx)) == self.f.word
        return is_stored and not self.w.outcomes_claimed.setdefault(self.tx, False)

    def commits_part(self):
        batches = [decode_batch(entry.value) for entry in self.w.log(self.node).values() if entry.chosen]
        decided = [each for batch in batches for each in batch.entries if type(each) is entries.PartDecide]
        decisions = [(row.number, row.commit) for each in decided for row in each.rows]
        return (_tx(self.tx).number, self.f.kind == "commits_part") in decisions

    aborts_part = commits_part

    def unlocks(self):
        return (
            self._holders(self.w.locks_before[self.cluster]) == {self.tx} and self.tx not in self._holders()
        )

    undoes = unlocks

    def abort_follows(self):
        return any(not row.commit for _, row in self.w.rows(self.node, txn.TxDecision, self.tx))

    def waits_for_lock(self):
        waiter = self.replica.scheduler.waiters[_tx(self.tx)]
        account = self.w.bank.shape.account_named(self.f.accounts[0])
        claim = self.replica.scheduler.claims.get(account)
        holder = self.replica.machine.state.cross.locks.get(account) or claim.tx
        return account in waiter.accounts and holder == _tx(self.f.word)

    def older_waits(self):
        return self.waits_for_lock() and isinstance(
            self.replica.scheduler.waiters[_tx(self.tx)].request, Prepare
        )

    def _statuses(self):
        return [row.status for tx in self.f.txs for _, row in self.w.rows(self.node, txn.TxVote, tx)]

    def _is_prepared(self):
        return all(_tx(tx) in self.replica.machine.state.cross.prepared for tx in self.f.txs)

    def votes_yes(self):
        has_ended = self._fact("aborts_part", "commits_part") is not None
        return 0 in self._statuses() and (self._is_prepared() or has_ended)

    def gives_way(self):
        return client.Status.LOCK_CONFLICT in self._statuses()

    def votes_no(self):
        return self.f.word in [client.reason_name(status) for status in self._statuses() if status]

    def votes_no_frozen(self):
        return self.votes_no() and self._are_frozen()

    def votes_no_stale_map(self):
        named = {each for _, row in self.w.rows(self.node, txn.TxVote, self.tx) for each in row.states[::3]}
        return self.votes_no() and self._accounts() <= named

    def votes_again(self):
        return set(self._statuses()) == {0} and self._is_or_was_prepared()

    def _is_or_was_prepared(self):
        prepared = {*self.replica.machine.state.cross.prepared, *self.w.locks_before[self.cluster].values()}
        return all(_tx(tx) in prepared for tx in self.f.txs)

    def votes_unlogged(self):
        return set(self._statuses()) == {0} and not self._is_or_was_prepared()

    def asks_again(self):
        return self._asks_for_votes() and not any(
            (to, row.attempt_slot) == (each.message.participant, vote.attempt_slot)
            and vote.number == row.number
            for tx in self.f.txs
            for to, row in self.w.rows(self.node, txn.TxPrepare, tx)
            for each in self.w.term[self.node]
            if type(each.message) is txn.TxVote and each.target == self.node
            for vote in each.message.rows
        )

    def _asks_for_votes(self):
        return self._goes_to_its_clusters(txn.TxPrepare) and all(
            self.replica.coordinator.is_open(_tx(tx)) for tx in self.f.txs
        )

    def takes_up(self):
        return self._asks_for_votes() and self._is_prepared()

    def tells(self):
        told = {row.commit for tx in self.f.txs for _, row in self.w.rows(self.node, txn.TxDecision, tx)}
        return self._goes_to_its_clusters(txn.TxDecision) and (self.f.word == "commit") in told

    def inquires(self):
        return all(self.w.rows(self.node, txn.TxResolve, tx) for tx in self.f.txs)

    def in_doubt(self):
        return self.inquires() and self._is_prepared()

    def undecided(self):
        return all(self.w.rows(self.node, txn.TxPending, tx) for tx in self.f.txs)

    def late_vote(self):
        voters = [each.participant for each in self.w.hears(self.node, txn.TxVote)]
        was_locked = _tx(self.tx) in self.w.locks_before[self.w.home(self.node)].values()
        return self.cluster in voters and self.w.stored_status(self.tx) and not was_locked

    def _moves_sent(self):
        sent = [each.message for each in self.w.sent if each.source == self.node]
        return [each for each in sent if type(each) in ANSWERS and MESSAGES[type(each)].noun == self.f.word]

    def _is_answered(self, message):
        """Since the leader has first sent such a message."""
        batch = (message.source, message.number)
        about = [
            each.message
            for each in self.w.term[self.node]
            if type(each.message) in (type(message), migration.MoveReply, migration.MoveActivate)
            and (each.message.source, each.message.number) == batch
        ]
        since = dropwhile(lambda each: type(each) is not type(message), about)
        return any(
            getattr(each, "step", type(each)) in ANSWERS[type(message)]
            for each in since
            if type(each) is not type(message)
        )

    def carries_on(self):
        return self._moves_sent()

    def resends(self):
        return not all(map(self._is_answered, self._moves_sent()))

    def resends_asked(self):
        asked = {number for each in self.w.hears(self.node, migration.MoveResolve) for number in each.numbers}
        return any(each.number in asked for each in self._moves_sent())

    def resends_undecided(self):
        batches = self.replica.machine.state.moves.batches
        return self.f.word == "copy" and any(
            self._is_answered(each) and batches[each.number].phase != Phase.FLIPPED
            for each in self._moves_sent()
        )

    def resends_put_off(self):
        locked = {
            each for _, kind, fields in self.w.ever_events if kind == "tx.lock" for each in fields["accounts"]
        }
        batches = self.replica.machine.state.moves.batches
        is_about_a_lock = any(
            locked.intersection(batches[each.number].accounts) for each in self._moves_sent()
        )
        return self.resends_undecided() and is_about_a_lock and self.w.bank.watchman.rule == "frozen"

    # --- what comes again or too late ---

    def _chosen_entries(self, kind):
        values = [value for cluster, _, value in self.w.chosen if cluster == self.cluster]
        return [each for value in values for each in decode_batch(value).entries if isinstance(each, kind)]

    def _rows_heard(self, kind):
        rows = [row for each in self.w.hears(self.node, kind) for row in each.rows]
        return [row for row in rows if row.number == _tx(self.tx).number]

    def repeated_decision(self):
        logged = self._logged(self.node, entries.PartDecide, self.tx)
        return any(row in logged for row in self._rows_heard(txn.TxDecision))

    def late_request(self):
        decided = [
            row
            for cluster in self.w.bank.topology.clusters
            for row in self._logged(cluster.members[0], entries.PartDecide, self.tx)
        ]
        answered = {row.attempt_slot for _, row in self.w.rows(self.node, txn.TxVote, self.tx)}
        return any(
            each.commit or each.attempt_slot >= row.attempt_slot
            for row in self._rows_heard(txn.TxPrepare)
            if row.attempt_slot not in answered
            for each in decided
        )

    def _follows_entry(self, message, entry):
        logged = {(each.source, each.number) for each in self._chosen_entries(entry)}
        return any((each.source, each.number) in logged for each in self.w.hears(self.node, message))

    def _copies_agree(self):
        """For each pair of a copy that has arrived and a logged one of its batch."""
        return [
            list(copy.accounts) == list(logged.accounts)
            for copy in self.w.hears(self.node, migration.MoveInstall)
            for logged in self._chosen_entries(entries.MoveInstall | entries.MoveInstallOpen)
            if (copy.source, copy.number) == (logged.source, logged.number)
        ]

    def repeated_copy(self):
        return True in self._copies_agree()

    def other_copy(self):
        return False in self._copies_agree()

    def copy_after_activation(self):
        return self._follows_entry(migration.MoveInstall, entries.MoveActivate)

    def copy_after_rollback(self):
        return self._follows_entry(migration.MoveInstall, entries.MoveDrop)

    def repeated_flip(self):
        return self._follows_entry(migration.MoveFlip, entries.MoveActivate)

    def repeated_rollback(self):
        return self._follows_entry(migration.MoveRollback, entries.MoveDrop)

    def after_the_move(self):
        (kind,) = (each for each in ANSWERS if MESSAGES[each].noun == self.f.word)
        return self._follows_entry(kind, entries.MoveActivate | entries.MoveDrop) and any(
            each.number not in self.w.state(each.source).moves.batches
            for each in self.w.hears(self.node, kind)
        )

    # --- migrations ---

    def _is_left_out(self):
        """A freeze that was applied in this beat names the accounts, and has not taken them."""
        applied = [fields["batch"] for _, kind, fields in self.w.events if kind == "paxos.applied"]
        freezes = [each for batch in applied for each in batch.entries if type(each) is entries.MovePrepare]
        parts = self.w.state(self.cluster).moves.parts
        accounts = set(map(self.w.bank.shape.account_named, self.f.accounts))
        return any(
            accounts <= set(each.accounts) - set(parts[each.plan, each.part].taken)
            for each in freezes
            if (each.plan, each.part) in parts
        )

    def left_out(self):
        holders = (self._holders(), self._holders(self.w.locks_before[self.cluster]))
        return self._is_left_out() and {self.tx} in holders

    def taken_before(self):
        parts = self.w.state(self.cluster).moves.parts.values()
        taken = {self.w.bank.shape.names[account] for part in parts for account in part.taken}
        return self._is_left_out() and set(self.f.accounts) <= taken

    def move_proposes(self, word):
        kinds = [type(entry) for entry in decode_batch(self.f.values[0]).entries]
        return self.proposes() and word in [ENTRIES[kind].word for kind in kinds]

    def move_batch(self, state):
        applied = [fields for node, kind, fields in self.w.events if self.w.home(node) == self.cluster]
        batches = [each for fields in applied for each in (fields.get("batches") or {}).items()]
        is_there = {"frozen": self.stays_frozen, "active": self.owns}.get(state, lambda: True)
        has_gone_on = batches and batches[-1][1] != state
        return (state, self._accounts()) in [(its, self._taken(batch)) for batch, its in batches] and (
            has_gone_on or self.w.bank.watchman is not None or is_there()
        )

    def _accounts(self):
        return set(map(self.w.bank.shape.account_named, self.f.accounts))

    def _taken(self, batch):
        source, number = map(int, batch.split("."))
        return next(
            set(each.taken) for each in self.w.state(source).moves.parts.values() if each.number == number
        )

    def _serving(self, account):
        states = self.w.bank.ahead.items()
        return {
            each for each, state in states if account in state.accounts.places.keys() - state.moves.migrating
        }

    def ignores_freeze(self):
        return self.move_batch("frozen") and self.w.bank.watchman.rule == "frozen"

    def serves_early(self):
        return self.move_batch("active") and self.w.bank.watchman.rule == "flip-is-awaited"

    def stays_frozen(self):
        return any(self._accounts() <= self.w.state(each).moves.migrating.keys() for each in self.f.clusters)

    def owns(self):
        return all(
            account in self.w.state(each).accounts for each in self.f.clusters for account in self._accounts()
        )

    def unserved(self):
        return not any(
            account in each.accounts for each in self.w.bank.ahead.values() for account in self._accounts()
        )

    # --- requests ---

    def asks_index(self):
        return self.w.says(self.node, paxos.IndexQuery) and not self.w.leads(self.node)

    def asks_confirmation(self):
        return any(each.ask for each in self.w.says(self.node, paxos.Heartbeat))

    def confirms(self):
        return all(
            self.w.says(node, paxos.HeartbeatAck)[-1].ballot == self.w.replica(node).acceptor.promised
            for node in self.f.nodes
        )

    def gives_index(self):
        return self.f.slots[0] in [each.index for each in self.w.says(self.node, paxos.IndexReply)]

    def _replies(self, *kinds):
        return [reply for node, reply in self.w.replies if node == self.node and type(reply) in kinds]

    def remembers(self):
        is_committed = self.w.stored_status(self.tx) == 0
        return self._replies(client.Replies) and is_committed == (self.f.word == "committed")

    def answers(self):
        results = [result for reply in self._replies(client.ReadReplies) for result in reply.results]
        return (_tx(self.tx).number, self.f.number) in [(each.request, each.values[1]) for each in results]

    def stale(self):
        request, seen = self.w.request(self.tx), []
        for reply in self.w.ever_replied:
            for index, other in enumerate(self.w.bank.client.concerned(reply)):
                if type(reply) in (client.Replies, client.ReadReplies):
                    values = reply.outcomes[index].states if other.item else reply.results[index].values
                    seen += zip(other.accounts, values[::2], strict=False)
        return any(
            account == request.accounts[0] and version > request.result.values[0] for account, version in seen
        )

    def not_linearizable(self):
        return self.stale() and self.w.request(self.tx).level == client.Level.LINEARIZABLE

    def _is_refused(self, reason):
        refusals = self._replies(client.Refused, client.ReadRefused)
        return any(each.reason == reason and self.f.other in (0, each.leader) for each in refusals)

    def _are_frozen(self):
        states = (self.replica.machine.state, *self.w.bank.ahead.values())
        return self._accounts() <= {account for state in states for account in state.moves.migrating}

    def interrupted(self):
        return self._is_refused(client.Refusal.MIGRATING)

    def frozen(self):
        return self.interrupted() and self._are_frozen()

    def stale_map(self):
        (asked,) = self.f.clusters
        moved = {account for part in self.w.state(asked).moves.parts.values() for account in part.taken}
        return self.interrupted() and self._accounts() <= moved

    def wrong_owner(self):
        owned = self.replica.machine.state.accounts
        return (
            self._is_refused(client.Refusal.WRONG_OWNER)
            and self._accounts() <= set(self.w.request(self.tx).accounts) - owned.keys()
        )

    def updates_map(self):
        account = self.w.request(self.tx).accounts[0]
        hints = [each.owners for each in self._replies(client.Refused, client.ReadRefused)]
        is_named = any((account, self.cluster) in zip(each[::3], each[1::3], strict=True) for each in hints)
        return is_named and self.w.bank.client.map[account] == self.cluster

    def refers(self):
        return self._is_refused(client.Refusal.NOT_LEADER) and not self.w.leads(self.node)

    def knows_no_leader(self):
        return self.refers() and not self.replica.acceptor.leader

    # --- endings ---

    def blocked(self):
        return self._fact("stays_locked", "unanswered")

    too_few_up = minority_up

    def cluster_down(self):
        return not self.w.up(self.cluster)

    def _voters(self):
        return [node for node in self.w.up(self.cluster) if not self.w.replica(node).acceptor.learner]

    def too_few_voters(self):
        return not self.w.is_majority(self.cluster, self._voters())

    def too_few_disks(self):
        return not self.w.is_majority(self.cluster, set(self._voters()) - self.w.bank.stuck)

    def split(self):
        able = set(self._voters()) - self.w.bank.stuck
        reached = [[other for other in able if self.w.bank.reaches(node, other)] for node in able]
        return not any(self.w.is_majority(self.cluster, nodes) for nodes in reached)

    def undelivered(self):
        bank = self.w.bank
        is_lost = any(not bank.reaches(*each[:2]) for each in self.w.sent)
        return is_lost or any(trip.is_held for trip in self.network.trips)

    def no_progress(self):
        return {each for each in self.w.chosen - self.w.was_chosen if each[0] == self.cluster} == set()

    def stays_locked(self):
        """Together, these facts name every lock of every participant."""
        names, told = self.w.bank.shape.names, [each for each in self.caption if each.kind == self.f.kind]
        locked = {
            (tx, cluster, names[account])
            for cluster, state in self.w.bank.ahead.items()
            for account, tx in state.cross.locks.items()
            if not state.cross.prepared[tx].coordinates
        }
        clusters = {(_tx(each.txs[0]), cluster) for each in told for cluster in each.clusters}
        accounts = {(_tx(each.txs[0]), name) for each in told for name in each.accounts}
        return clusters == {each[:2] for each in locked} and accounts == {each[::2] for each in locked}

    def peer_knows(self):
        return not self._peers_ask() and all(
            self._logged(self.w.up(cluster)[0], entries.PartDecide, self.tx) for cluster in self.f.clusters
        )

    def no_peer_knows(self):
        asked = self._ever(self.w.ever_sent, txn.TxPrepare, self.tx)
        last = [to for _, to, row in asked if row.attempt_slot == asked[-1][2].attempt_slot]
        return self._peers_ask() and all(_tx(self.tx) in self.w.state(each).cross.prepared for each in last)

    def no_doubt(self):
        return all(
            each.coordinates for state in self.w.bank.ahead.values() for each in state.cross.prepared.values()
        )

    def unanswered(self):
        return all(self.w.request(tx).is_open for tx in self.f.txs)

    def committed(self):
        is_true = self.f.kind == "committed"
        return all(
            (self.w.request(tx).outcome.status == 0) == is_true == self.w.outcomes_claimed.get(tx, is_true)
            for tx in self.f.txs
        )

    aborted = committed

    def lag(self):
        return all(
            self.w.replica(node).applied < max(self.w.chosen_slots(self.w.home(node)))
            for node in self.f.nodes
        )

    def _agree_on(self, view):
        clusters = self.w.bank.topology.clusters
        return all(len({view(node) for node in self.w.up(cluster.id)}) == 1 for cluster in clusters)

    def same_log(self):
        return self._agree_on(
            lambda node: tuple((slot, each.value) for slot, each in self.w.log(node).items())
        )

    def same_applied(self):
        return self._agree_on(lambda node: self.w.replica(node).applied)

    # --- damage ---

    def overwrites(self):
        offers = [
            each.message
            for each in self.network.trips
            if (each.source, each.target) == (self.f.other, self.node)
        ]
        offered = [
            each.value
            for offer in offers
            for each in getattr(offer, "entries", [offer])
            if hasattr(each, "value")
        ]
        return self.w.knows(self.node, self.f.slots[0], self.f.old) and self.f.values[0] in offered

    def trusts(self):
        entry = self.w.log(self.node)[self.f.slots[0]]
        heard = [each.message for each in self.w.got if each[:2] == (self.f.other, self.node)]
        return entry.chosen and any(
            self.f.word.startswith(MESSAGES[type(each)].noun)
            and each.watermark >= entry.slot
            and each.ballot > entry.ballot
            for each in heard
        )

    def disagree(self):
        return self.w.knows(self.f.other, *_held(self.f)[0]) and self.f.old != self.f.values[0]

    def was_told(self):
        return self.w.request(self.tx).outcome.status == 0

    def ran_twice(self):
        account = self.w.bank.shape.account_named(self.f.accounts[0])
        return self.f.total == 2 * self.f.number == -2 * self.w.request(self.tx).changes[account]

    def _has_committed(self, name):
        home = self.w.bank.topology.initial_owner(self.w.bank.shape.account_named(name)).id
        done = [(node, fields) for node, kind, fields in self.w.ever_events if kind == "tx.apply"]
        locks = [(self.w.home(node), f["tx"]) for node, kind, f in self.w.ever_events if kind == "tx.lock"]
        return (home, str(_tx(self.tx))) in locks and any(
            (self.w.home(node), fields["tx"], fields["outcome"]) == (home, str(_tx(self.tx)), "committed")
            for node, fields in done
        )

    def has_aborted(self):
        done = [
            (self.w.home(node), fields) for node, kind, fields in self.w.ever_events if kind == "tx.apply"
        ]
        ends = [(home, fields["tx"], fields["outcome"]) for home, fields in done]
        return (self.cluster, str(_tx(self.tx)), "aborted") in ends

    def money_lost(self):
        return list(map(self._has_committed, self.f.accounts)) == [True, False]

    def money_created(self):
        return list(map(self._has_committed, self.f.accounts)) == [False, True]

    def stale_read(self):
        newest = max(ballot for cluster, _, ballot, _ in self.w.acceptors if cluster == self.cluster)
        return self.answers() and self.replica.leader.ballot < newest

    def stale_copy(self):
        (account,) = self._accounts()
        copies = [
            copy for each in self.w.state(self.cluster).moves.incoming.values() for copy in each.accounts
        ]
        paid = [
            each.changes.get(account, 0) for each in self.w.bank.client.requests if self._ends(each) == {True}
        ]
        return (
            self.unserved()
            and (account, self.f.total) in [(copy.id, copy.balance) for copy in copies]
            and self.f.total != self.f.number == self.w.bank.shape.balances[account] + sum(paid)
        )

    def _ends(self, request):
        stored = [each.sessions[SESSION].outcomes.get(request.number) for each in self.w.bank.ahead.values()]
        return {not outcome.status for outcome in stored if outcome}

    def two_owners(self):
        return all(self._serving(account) == set(self.f.clusters) for account in self._accounts())

    def two_outcomes(self):
        if self.w.forgets_outcomes:
            return {"committed"} < _ends_in(self.w.ever_events, self.tx)
        return self._ends(self.w.request(self.tx)) == {True, False}

    def violation(self):
        return self.w.bank.watchman is not None


def witnessed(run):
    """The beats of a run, each of which is checked."""
    witness = Witness(run.bank)
    arrows = Arrows(witness)
    for beat in run.beats():
        arrows.check(beat.scene)
        check_beat(witness, beat, run.facts)
        yield beat


def check_beat(witness, beat, facts):
    """The caption has these facts and nothing else. They are true, and so are the marks of what is chosen."""
    assert beat.caption == " ".join(fact.sentence for fact in facts)
    for fact in facts:
        assert Claims(witness, beat.move, facts, fact).hold(), f"This is false: {fact.sentence}"
    for cluster in beat.scene["clusters"]:
        chosen = witness.chosen_slots(cluster["id"]) & set(cluster["slots"])
        assert cluster["chosen"].keys() == chosen, "The picture has another meaning of chosen."
        assert cluster["gaps"] == witness.gaps(cluster["id"])
    named = {
        (slot, value)
        for fact in facts
        if fact.kind in ("chosen", "chosen_in", "chosen_twice")
        for slot, value in _held(fact)
    }
    for cluster, slot, value in witness.chosen - witness.was_chosen:
        is_known = any(witness.knows(node, slot, value) for node in witness.up(cluster))
        is_secret = is_worth_naming(value) and not is_known and len(witness.members(cluster)) > 1
        assert (slot, value) in named or not is_secret, f"Slot {slot} is chosen without a word."
    _check_that_aborts_hold(witness)
    witness.next_beat()


def _check_that_aborts_hold(witness):
    """A peer that has answered "abort" without having voted yes on the attempt never votes yes on it."""
    for source, target, message in witness.sent:
        own, other = witness.home(source), witness.home(target)
        if type(message) is txn.TxVote and own == message.participant != other:
            for attempt in [
                (own, other, row.number, row.attempt_slot) for row in message.rows if not row.status
            ]:
                assert witness.first_words.setdefault(attempt, "yes") == "yes", (
                    "It votes yes after its abort."
                )
        elif type(message) is txn.TxDecision and other != own != message.coordinator:
            for row in message.rows:
                witness.first_words.setdefault(
                    (own, message.coordinator, row.number, row.attempt_slot), "abort"
                )
