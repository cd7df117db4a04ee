"""Mutations that harm only after an ill-timed kill or restore. The virtual bank detects them."""

from consensus.client.bulks.bulk_call import Call
from consensus.core.bank.machine import Machine
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.net.wire import Wire
from consensus.redistribution.mover import Mover


def outcomes_are_released_before_they_are_saved(patch):
    """A caller that is killed in its ``save`` has a progress whose bulks nobody can resolve."""
    save_progress = Call._save_progress

    async def release_and_save(call):
        call._release(len(call._guards))
        await save_progress(call)

    patch.setattr(Call, "_save_progress", release_and_save)


def a_batch_is_sent_before_it_is_saved(patch):
    """A mover that is killed in its ``save`` gives the batch's number to other accounts."""
    run_batches = Mover._run_batches

    async def send_and_run(mover, batches):
        for batch in batches:
            for node in mover._topology.cluster_by_id[batch.source].members:
                await mover._request(node, batch)
        await run_batches(mover, batches)

    patch.setattr(Mover, "_run_batches", send_and_run)


def a_restore_decides_anew(patch):
    """What is undecided in the backup commits, although it has been reported as aborted or undone."""
    patch.setattr(Machine, "abort_prepared", lambda machine: None)


def a_checkpoint_forgets_who_is_in_a_convoy(patch):
    """A node that starts from a checkpoint gives the members of its prepared convoys no outcomes."""
    rebuild_indexes = TwoPhaseState.rebuild_indexes

    def rebuild_without_members(cross):
        rebuild_indexes(cross)
        cross.in_convoy.clear()

    patch.setattr(TwoPhaseState, "rebuild_indexes", rebuild_without_members)


def unsent_messages_get_the_new_incarnation(patch):
    """A bulk from before a restore then runs in the restored bank."""
    patch.setattr(Wire, "begin_incarnation", lambda wire, number: setattr(wire, "incarnation", number))
