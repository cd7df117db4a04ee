"""Mutations of what a caller is told, and of what it may repeat. A directed test detects each."""

import zlib

from msgspec.structs import replace

from consensus.client.bulks import bulk_call
from consensus.client.delivery import resolves
from consensus.client.delivery.resolves import PendingResolve, Resolves
from consensus.client.delivery.session import Pending, Session
from consensus.core.bank import migration_rules
from consensus.core.bank.machine import NO_NUMBER
from consensus.core.replica import admission
from consensus.core.replica.admission import Admission, Asker
from consensus.protocol.messages.client import Outcome, Refusal


def refusals_are_counted(patch):
    """Any refusal strikes out a try, also a copy of one, or one from a node that was never asked."""

    def strike_out_any(pending, node, serial):
        pending.tries = pending.tries[1:]
        pending.unanswered = len(pending.tries)

    patch.setattr(Pending, "on_refused", strike_out_any)


def copies_of_a_request_are_served(patch):
    """One copy is refused, and the other runs."""
    patch.setattr(Admission, "without_copies", lambda self, requests: requests)


def a_refusal_goes_to_the_last_user_of_the_session(patch):
    """That may be another process than the one that asked, or one that has had this refusal before."""
    answer = Admission.answer

    def answer_the_last_user(self, state, applied, *args, **options):
        if (connection := self._connection_by_session.get(applied.session)) is not None:
            askers = {number: Asker(connection) for number, _ in applied.refused if number != NO_NUMBER}
            self._open_by_session.setdefault(applied.session, {}).update(askers)
        answer(self, state, applied, *args, **options)

    patch.setattr(Admission, "answer", answer_the_last_user)


def a_resolve_opens_nothing(patch):
    """A submit is proposed behind a resolve, gets the resolve's refusal, and then runs."""
    resolve = Admission.resolve

    def resolve_and_close(self, state, connection, message):
        resolve(self, state, connection, message)
        self._open_by_session.pop(message.session, None)

    patch.setattr(Admission, "resolve", resolve_and_close)


def saturation_ends_a_call_without_a_progress(patch):
    patch.setattr(bulk_call, "ClientSaturatedError", ())


def a_move_does_not_say_that_sessions_may_be_missing(patch):
    """The destination aborts a transaction that has committed in the source."""
    patch.setattr(migration_rules, "may_have_forgotten", lambda *_: False)


def a_session_vouches_for_payers_that_have_moved(patch):
    """A cluster that has the session aborts what another cluster has committed and evicted."""
    patch.setattr(admission, "_may_lack_outcomes_of", lambda *_: False)


def a_client_vouches_for_every_transaction(patch):
    patch.setattr(Session, "may_have_run_outside", lambda *_: False)


def a_client_vouches_for_a_transaction_that_it_still_tries(patch):
    """The resolve is held up, and the next try commits in another cluster."""
    outside = Session.may_have_run_outside

    def by_the_tries_so_far(session, number, nodes):
        if number in session.pending:
            return any(node not in nodes for node, _ in session.pending[number].tries)
        return outside(session, number, nodes)

    patch.setattr(Session, "may_have_run_outside", by_the_tries_so_far)


def a_resolve_that_cannot_know_logs_nothing(patch):
    """A late try runs after the caller was told ``session_expired``."""

    def refuse(self, state, asker, tx, payer):
        self._refuse(asker, tx.session, [tx.number], Refusal.SESSION_EXPIRED)

    patch.setattr(Admission, "_fence", refuse)


def a_fence_is_taken_for_an_abort(patch):
    patch.setattr(Outcome, "is_fence", False)


def a_fence_holds_up_the_rest_of_a_call(patch):
    patch.setattr(bulk_call, "_is_fenced", lambda result: False)


def a_settled_flight_is_taken_for_a_fenced_one(patch):
    """The resume of an outdated progress pays what the call has paid since."""
    patch.setattr(bulk_call, "_is_fenced", lambda result: result.reason == "session_expired")
    a_fence_proves_that_the_call_did_not_go_on(patch)


def a_fence_proves_that_the_call_did_not_go_on(patch):
    """The ``settled_below`` that shows otherwise was evicted, and the resume pays the rest again."""

    async def check_nothing(call):
        pass

    patch.setattr(bulk_call.Call, "_check_fences", check_nothing)


def a_cluster_that_lags_behind_a_session_is_left_there(patch):
    """The sender's own resolve never gets an outcome."""
    patch.setattr(Resolves, "_catch_up", lambda *_: False)


def a_high_number_proves_that_nothing_arrived(patch):
    on_opened = Resolves.on_opened
    patch.setattr(
        Resolves, "on_opened", lambda self, opened: on_opened(self, replace(opened, is_forgetful=False))
    )


def any_cluster_knows_that_nothing_arrived(patch):
    """The payer's former owner lacks the session, and denies what the new owner has committed."""
    patch.setattr(Resolves, "_must_check_owner", lambda *_: False)


def a_late_refusal_ends_a_resolve(patch):
    """The caller is told ``session_expired``, although nothing keeps a late try from running."""
    patch.setattr(PendingResolve, "is_answered_by", lambda *_: True)


def a_missing_link_ends_the_resolve_of_a_high_number(patch):
    catch_up = Resolves._catch_up

    def only_with_a_link(self, resolve):
        return self._channels[resolve.clusters[0]].leader_link is not None and catch_up(self, resolve)

    patch.setattr(Resolves, "_catch_up", only_with_a_link)


def an_answer_settles_although_nobody_waits(patch):
    """The resolve was cancelled, and the cluster deletes an outcome that no caller has seen."""
    on_outcome = Resolves.on_outcome

    def settle_at_once(self, tx_id, outcome, epoch):
        if on_outcome(self, tx_id, outcome, epoch):
            self._host.session(tx_id.session).settle(tx_id.number)

    patch.setattr(Resolves, "on_outcome", settle_at_once)


def a_number_ahead_of_its_session_counts_as_expired(patch):
    """Its late try moves the session forward, and runs."""
    patch.setattr(resolves, "OPEN_NUMBERS_MAX", 2**61)


def an_old_answer_about_the_canary_is_trusted(patch):
    """A resume that was slow, or asked a deposed leader, opens the evicted session of its bids."""
    may_reopen = admission._may_reopen
    patch.setattr(
        admission, "_may_reopen", lambda state, opener: may_reopen(state, replace(opener, canary=b""))
    )


def an_expired_key_leaves_no_hash(patch):
    patch.setattr("bankweb.ledger.storage.spent_keys.add", lambda keys: None)


def the_last_site_decides_the_answer_of_a_batch(patch):
    """Also if the bank has deleted the outcomes, because another site had stored them."""
    from bankweb.ledger.models import Batch  # needs Django

    def overwrite(batch_id, body):
        Batch.objects.filter(pk=batch_id).update(body=zlib.compress(body))

    patch.setattr("bankweb.ledger.storage.outcome_rows._complete_batch", overwrite)


def an_item_of_a_batch_is_resolved_without_its_payer(patch):
    patch.setattr("bankweb.ledger.storage.batch_rows.payer_in_batch", lambda tx_id: 0)


def any_error_counts_as_a_refusal(patch):
    """Also a proxy's, behind which the site has paid."""
    patch.setattr("consensus.client.rest._did_nothing", lambda reply: True)
