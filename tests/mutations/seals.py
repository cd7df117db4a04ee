"""Mutations of how an incarnation begins. ``tests/virtual/test_recovery_mutations.py`` names their tests."""

from msgspec.structs import replace

from consensus.client import admin_client, sealing
from consensus.client.sealing import Sealing
from consensus.node import runtime
from consensus.node.operator import CommandHandler
from consensus.protocol import seals
from consensus.storage.folder import NodeFolder


def any_node_speaks_for_its_cluster(patch):
    """Defect 55."""
    patch.setattr(seals, "is_quorum", lambda members, standings: any(node in standings for node in members))
    patch.setattr(seals, "is_chosen", lambda *given: True)


def a_sealed_node_goes_on(patch):
    """Defect 56."""
    patch.setattr(
        runtime.Node, "store_seals", lambda node, new: node.folder.store_seals(new.seals, new.seal_votes)
    )


def a_late_seal_needs_no_ticket(patch):
    """Defect 57."""

    def seal(handler, args, wire):
        handler._node.store_seals(replace(handler._node.standing, seals=(args.seal,)))

    patch.setattr(CommandHandler, "_seal", seal)


def a_number_overlooks_seals(patch):
    """Defect 58."""

    def above_incarnations(standings, above=0):
        return 1 + max(above, *(standing.incarnation for standing in standings))

    patch.setattr(admin_client, "next_number", above_incarnations)


def a_node_votes_without_the_seal(patch):
    """Defect 59."""
    patch.setattr(runtime, "role_in", lambda *given, **named: seals.role_in(*given, **named) and "voter")


def a_latecomer_is_a_learner(patch):
    """Defect 70."""

    def role_in(*given, **named):
        role = seals.role_in(*given, **named)
        return "learner" if role == "latecomer" else role

    patch.setattr(runtime, "role_in", role_in)


def only_unsealed_nodes_withdraw_a_seal(patch):
    """Defect 71."""
    patch.setattr(seals, "to_ask", lambda seal, _, answers: [n for n in answers if not answers[n].seals])


def a_latecomer_has_a_head_start(patch):
    switch = runtime.Node._switch_incarnation
    patch.setattr(
        runtime.Node,
        "_switch_incarnation",
        lambda node, seal, role: switch(node, seal, "voter" if role == "latecomer" else role),
    )


def a_welcome_tells_no_lives(patch):
    patch.setattr(runtime.Node, "lives", {})


def a_command_begins_without_a_vote(patch):
    """Defect 72."""

    async def in_later_ballots(sealing, seal, answers, ballot, choice):
        return await vote(sealing, seal, answers, ballot, choice) if ballot else answers

    vote = Sealing._vote
    patch.setattr(Sealing, "_vote", in_later_ballots)


def a_vote_needs_no_ticket(patch):
    patch.setattr(CommandHandler, "_checked_seal", lambda handler, args: args.seal)


def a_welcome_tells_no_withdrawals(patch):
    patch.setattr(runtime.Node, "withdrawn", {})


def a_learner_overlooks_withdrawals(patch):
    patch.setattr(runtime, "LearnerReply", None)


def seals_are_only_in_memory(patch):
    patch.setattr(
        NodeFolder,
        "store_seals",
        lambda folder, held, votes: vars(folder).update(seals=held, seal_votes=votes),
    )


def an_acknowledged_seal_counts(patch):
    ask = Sealing.ask

    async def only_once(sealing):
        sealing.first_answers = getattr(sealing, "first_answers", None) or await ask(sealing)
        return sealing.first_answers

    async def as_acknowledged(sealing):
        return {node: sealing.first_answers[node] for node in sealing.nodes}

    patch.setattr(Sealing, "ask", only_once)
    patch.setattr(Sealing, "_confirm", as_acknowledged)
    a_command_begins_without_a_vote(patch)  # the node that has lost its disk would refuse it


def a_seal_carries_no_lives(patch):
    patch.setattr(sealing, "Seal", lambda *given, **named: replace(seals.Seal(*given, **named), lives=()))


def a_node_of_any_shape_is_sealed(patch):
    patch.setattr(sealing, "difference", lambda stored, given: "")


def only_data_fix_the_shape(patch):
    record = NodeFolder._record_shape

    def despite_seals(folder, topology, has_data):
        record(folder, topology, any(folder._incarnation_numbers()))

    patch.setattr(NodeFolder, "_record_shape", despite_seals)


def a_node_does_not_tell_of_leases(patch):
    answer = CommandHandler._formation
    patch.setattr(CommandHandler, "_formation", lambda *arguments: answer(*arguments) | {"lease_ms": 0})


def a_stored_change_counts(patch):
    patch.setattr(seals, "counts", lambda *given: True)


def a_change_spares_the_ticket(patch):
    store = runtime.Node._store_list

    def with_the_ticket(node, theirs):
        ticket = node.ticket
        store(node, theirs)
        node.ticket = ticket

    patch.setattr(runtime.Node, "_store_list", with_the_ticket)


def a_sealed_node_stores_changes(patch):
    store = runtime.Node._store_list

    def despite_seals(node, theirs):
        held, node.folder.seals = node.folder.seals, ()
        store(node, theirs)
        node.folder.seals = held

    patch.setattr(runtime.Node, "_store_list", despite_seals)
