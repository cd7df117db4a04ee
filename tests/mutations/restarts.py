"""Mutations that harm only after an ill-timed kill or restore. The virtual bank detects them."""

from consensus.client.bulk_call import Call
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.net.wire import Wire
from consensus.redistribution.mover import Mover
from consensus.supervisor import backup


def outcomes_are_released_before_they_are_saved(patch):
    """A caller that is killed in its ``save`` has a progress whose bulks nobody can resolve."""
    save_progress = Call._save_progress

    async def release_and_save(call):
        for session, number, cluster in call._guards:
            session.settle(number)
            call._bulks.release_later(session, cluster, call._incarnation)
        call._guards.clear()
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


def a_restore_forgets_that_members_are_undecided(patch):
    """The members of a convoy that is prepared in the backup count as undone, and then commit."""
    upload_state, ancestor, members = backup._upload_state, backup.Ancestor, set()

    async def note_and_upload(fleet, contents, *arguments):
        members.update(str(tx) for state in contents.states.values() for tx in state.cross.in_convoy)
        await upload_state(fleet, contents, *arguments)

    def without_members(incarnation, slot, undecided, bank):
        return ancestor(incarnation, slot, tuple(tx for tx in undecided if tx not in members), bank)

    patch.setattr(backup, "_upload_state", note_and_upload)
    patch.setattr(backup, "Ancestor", without_members)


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
