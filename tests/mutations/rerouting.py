"""Mutations of how a client leaves a silent cluster. The virtual bank detects them."""

from msgspec.structs import replace

from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.session import Pending


def _before_release(patch, act):
    release_moved = ClusterChannel.release_moved

    def act_and_release(channel):
        host = channel._host
        for session in host.open_sessions():
            for pending in list(session.pending.values()):
                if pending.clusters[0] == channel.id and pending.unanswered:
                    act(host, channel, pending)
        return release_moved(channel)

    patch.setattr(ClusterChannel, "release_moved", act_and_release)


def a_rerouted_payment_gets_a_new_id(patch):
    """The new owner has the outcome under the old id, and so pays again."""

    def renumber(host, channel, pending):
        if pending.bulk is None and host.clusters_of(pending.item.legs)[0] != channel.id:
            session, old_number = pending.session, pending.item.number
            del session.pending[old_number]
            session.settle(old_number)
            pending.done = True
            item, clusters = replace(pending.item, number=session.take_number()), pending.clusters
            again = Pending(item, session, clusters, pending.on_done, pending.started_s, pending.deadline_s)
            session.pending[item.number] = again
            host.route(again)

    _before_release(patch, renumber)


def a_bulk_is_sent_again_to_another_cluster(patch):
    """An unanswered bulk counts as refused, so the call sends its transfers to their new owners."""

    def withdraw(host, channel, pending):
        if pending.bulk is not None:
            pending.unanswered, pending.tries = 0, ()
            host.give_up(pending)

    _before_release(patch, withdraw)


def a_rerouted_payment_counts_as_never_sent(patch):
    """If the new owner does not take it either, it is called refused, although the former may have paid."""

    def forget_attempts(host, channel, pending):
        if pending.bulk is None and host.clusters_of(pending.item.legs)[0] != channel.id:
            pending.unanswered, pending.tries = 0, ()

    _before_release(patch, forget_attempts)
