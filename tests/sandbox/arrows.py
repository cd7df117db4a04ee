"""Checks that every record that a message has caused has that message's arrow in the view *Messages*."""

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries, migration, paxos, txn
from consensus.protocol.messages.records import AcceptedValue, ChosenValue
from consensus.sandbox.scene import letter_of, message_of
from consensus.sandbox.words import is_worth_naming

CAUSES = {
    entries.PartPrepare: txn.TxPrepare,
    entries.Decide: txn.TxVote,
    entries.PartDecide: txn.TxDecision,
    entries.Finish: txn.TxAck,
    entries.MoveInstall: migration.MoveInstall,
    entries.MoveInstallUsed: migration.MoveInstall,
    entries.MoveInstallOpen: migration.MoveInstall,
    entries.MoveFlip: migration.MoveReply,
    entries.MoveActivate: migration.MoveFlip,
    entries.MoveDrop: migration.MoveRollback,
}


class Arrows:
    def __init__(self, witness):
        self.w = witness
        self.flying = []
        self.asked = set()
        """Each node to which an arrow has brought a request, with the request's letter."""
        self.heard = {}
        """By receiver, kind and subject, and then by sender: whether the last such message had an arrow."""

    def check(self, scene):
        self._follow(scene)
        for node, record in self.w.written:
            for kind, subject in self._causes(node, record):
                if kind == "request":
                    assert (node, subject) in self.asked, f"No arrow brings {subject} to n{node}."
                for sender, is_drawn in self.heard.get((node, kind, subject), {}).items():
                    assert is_drawn, f"n{sender}’s {kind.__name__} to n{node} has no arrow."

    def _follow(self, scene):
        staying = {each["id"] for each in scene["messages"]}
        landed = [each for each in self.flying if each["id"] not in staying] + scene.get("passed", [])
        self.flying = [each for each in scene["messages"] if not each.get("isQuiet") and not each.get("lost")]
        for each in [*scene["messages"], *scene.get("passed", [])]:
            if each["type"] == "request" or "answers" in each:
                self.asked.add((each["from" if "answers" in each else "to"], each["tx"]))
        for source, target, message in self.w.got:
            if self._recedes(source, target, message):
                continue
            mark = message_of(source, target, message)
            is_drawn = any(mark.items() <= each.items() for each in landed)
            for subject in _subjects(message):
                self.heard.setdefault((target, type(message), subject), {})[source] = is_drawn

    def _recedes(self, source, target, message):
        """A follower passes a migration's message on to its leader; and a reservation is housekeeping."""
        if isinstance(message, migration.MigrationMessage):
            is_inside = self.w.home(source) == self.w.home(target)
            return is_inside or getattr(message, "step", None) == migration.Step.RESERVED
        return False

    def _causes(self, node, record):
        if type(record) is ChosenValue:
            yield paxos.Chosen, record.slot
        if type(record) is not AcceptedValue:
            return
        if record.ballot.node != node:
            if is_worth_naming(record.value):
                yield paxos.Accept, (record.slot, record.value)
            return
        takes_over = any(who == node and kind == "paxos.leader" for who, kind, _ in self.w.events)
        for entry in () if takes_over else decode_batch(record.value).entries:
            if type(entry) in CAUSES:
                yield from ((CAUSES[type(entry)], subject) for subject in _subjects(entry))
            if type(entry) is entries.PartDecide:
                yield from ((txn.TxResolve, number) for number in self._aborted_alone(node, entry))
            elif type(entry) in (entries.Transact, entries.CrossPrepare):
                yield from (("request", letter_of(entry.session, item.number)) for item in entry.items)

    def _aborted_alone(self, node, entry):
        """With the variant cooperative, it is a peer's question that causes an abort record."""
        return [number for number in _subjects(entry) if (node, txn.TxDecision, number) not in self.heard]


def _subjects(message):
    """The slots or the requests that a message or an entry is about. Migrations are not told apart."""
    if type(message) is paxos.Accept:
        return [(message.slot, message.value)]
    if type(message) is paxos.Chosen:
        return [entry.slot for entry in message.entries]
    is_of_requests = isinstance(
        message, txn.TxnMessage | entries.PartPrepare | entries.Decide | entries.PartDecide | entries.Finish
    )
    return [row.number for row in message.rows] if is_of_requests else [None]
