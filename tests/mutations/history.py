"""Mutations of the history. The virtual bank detects them."""

from consensus.node.history import History
from consensus.node.history_filling import Filling
from consensus.node.notes import Notes
from consensus.storage import history_file
from consensus.storage.history import HistoryFiles


def a_restart_notes_a_transfer_twice(patch):
    """A node that replays its journal keeps the files that have these slots already."""
    begin = HistoryFiles.begin
    patch.setattr(HistoryFiles, "begin", lambda files, checkpoint, times: begin(files, 2**62, times))


def a_prepared_bulk_is_noted_as_committed(patch):
    def note_at_once(notes, tx, bulk):
        notes.on_bulk(tx, bulk, bytes(len(bulk.amounts)), (0, 0) * len(bulk.homes))
        notes.prepared_bulks[tx] = bulk

    patch.setattr(Notes, "on_bulk_prepared", note_at_once)


def a_checkpoint_does_not_wait_for_the_history(patch):
    """Each checkpoint writes only the blocks of the one before."""
    prepare_write, on_done, late = History.prepare_write, History.on_checkpoint_done, {}

    def prepare_late(history):
        job, late[history] = late.get(history, lambda: None), prepare_write(history)
        return job

    patch.setattr(History, "prepare_write", prepare_late)
    patch.setattr(History, "on_checkpoint_done", lambda history, slot: on_done(history, 0))


def gaps_are_never_filled(patch):
    patch.setattr(Filling, "is_active", False)


def a_file_claims_too_high_a_version(patch):
    """Queries skip a file that has the version which they seek."""
    head_of = history_file._head_of

    def with_higher_versions(blocks):
        head = head_of(blocks)
        head.versions = history_file.Column.of(head.versions.values + 1)
        return head

    patch.setattr(history_file, "_head_of", with_higher_versions)


def balances_are_wrong_from_the_fifth_leg_on(patch):
    on_single = Notes.on_single

    def with_earlier_balances(notes, session, number, legs, values):
        values = [value - legs[i] if i > 8 and i % 2 else value for i, value in enumerate(values)]
        on_single(notes, session, number, legs, values)

    patch.setattr(Notes, "on_single", with_earlier_balances)
