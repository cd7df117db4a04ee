"""Mutations of how a node gets over a loss, and of whom an operator believes.

Each is detected by the test that ``tests/virtual/test_recovery_mutations.py`` names for it.
"""

from msgspec.structs import replace

from consensus.backups import backup
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.learner import Learner, Lives
from consensus.core.paxos.paxos import Paxos
from consensus.core.paxos.timers import ElectionTimer
from consensus.core.replica import transfer
from consensus.core.replica.checkpoints import Checkpoints
from consensus.storage import checkpoint, segments
from consensus.supervisor import consistent_cut


def the_last_segment_is_the_newest_that_exists(patch):
    a_journal_without_a_record_of_its_last_segment_is_old(patch)
    patch.setattr(segments, "_record_last", lambda files, folder, number: None)
    patch.setattr(segments, "_recorded_last", lambda files, folder: [])


def a_damaged_checkpoint_is_set_aside_at_once(patch):
    """A node that is killed before its journal has the mark finds neither the damage nor the mark."""
    load = checkpoint.load

    def load_or_set_aside(path):
        try:
            return load(path)
        except checkpoint.CheckpointDamaged:
            checkpoint.set_aside(path)
            raise

    patch.setattr(checkpoint, "load", load_or_set_aside)


def a_start_does_not_record_its_checkpoint(patch):
    patch.setattr(Checkpoints, "on_start", lambda checkpoints: None)


def a_learner_keeps_its_first_goal(patch):
    on_heartbeat = Learner.on_heartbeat

    def until_it_has_a_goal(learner, message):
        if learner._goal is None:
            on_heartbeat(learner, message)

    patch.setattr(Learner, "on_heartbeat", until_it_has_a_goal)


def only_the_promise_refuses_an_accept(patch):
    patch.setattr(Acceptor, "_chosen_above", lambda *_: None)


def a_leader_reads_answers_to_its_old_fetches(patch):
    on_chosen = Paxos.on_chosen

    def also_as_leader(paxos, sender, message):
        if paxos.leader is not None:
            paxos.catchup.on_chosen(sender, message)
        on_chosen(paxos, sender, message)

    patch.setattr(Paxos, "on_chosen", also_as_leader)


def one_round_of_answers_is_enough(patch):
    patch.setattr(Learner, "_needs_another_round", lambda learner: False)


def a_replaced_node_answers_for_its_replacement(patch):
    patch.setattr(Lives, "is_latest", lambda *_: True)


def any_leader_numbers_a_cut(patch):
    async def first_leader(cluster, ask, nodes):
        statuses = [await ask(node, "status") for node in nodes]
        return next((status for status in statuses if status and status["established"]), None)

    patch.setattr(consistent_cut, "_confirmed_leader", first_leader)


def one_node_captures_a_backup(patch):
    choose = backup._choose_sources
    patch.setattr(backup, "_choose_sources", lambda *arguments: choose(*arguments)[:1])


def a_promise_to_any_process_counts(patch):
    on_promise = Paxos.on_promise
    patch.setattr(
        Paxos,
        "on_promise",
        lambda paxos, sender, message: on_promise(paxos, sender, replace(message, nonce=0)),
    )


def followers_wait_for_a_leader_that_is_a_learner(patch):
    patch.setattr(ElectionTimer, "on_leader_resigned", lambda timer: None)


def a_term_above_the_ballot_overtakes(patch):
    term = Paxos._term_at_watermark
    patch.setattr(Paxos, "_term_at_watermark", lambda paxos: max(term(paxos), paxos.host.applied_term))


def a_learner_ignores_a_hold(patch):
    hold = Paxos.hold
    patch.setattr(Paxos, "hold", lambda paxos, span_us: paxos.acceptor.learner or hold(paxos, span_us))


def a_hold_outlasts_its_leaders_disk(patch):
    hold = Paxos.hold
    patch.setattr(Paxos, "hold", lambda paxos, span_us: span_us and hold(paxos, span_us))


def a_journal_without_a_record_of_its_last_segment_is_old(patch):
    write = segments._write_first_file
    patch.setattr(segments, "_write_first_file", lambda *arguments, **_: write(*arguments, has_last=False))


def a_backup_needs_every_source(patch):
    async def request_each(fleet, nodes, cut_number):
        for node in nodes:
            await fleet.call(node, "snapshot", number=cut_number)

    patch.setattr(backup, "_request_snapshots", request_each)


def the_file_first_has_no_checksum(patch):
    patch.setattr(segments, "_checksum", lambda number, slot: 0)


def a_segment_may_have_any_size(patch):
    patch.setattr(segments, "sized_nonce", lambda size, random_bits: random_bits)


def only_the_journal_knows_a_nodes_life(patch):
    recover = segments.recover
    patch.setattr(segments, "recover", lambda *arguments: recover(*arguments[:7]))


def every_first_request_captures_the_state(patch):
    patch.setattr(transfer, "_is_costly", lambda state: False)


def a_receiver_never_waits_longer(patch):
    patch.setattr(transfer, "DOUBLINGS_MAX", 0)
