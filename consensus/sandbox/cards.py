"""Builds the cards that show accounts (with their balances, locks and remarks) and requests in a beat."""

from typing import Final

from consensus.core.migration.source import FLIP_WITHIN_US
from consensus.protocol.messages.client import Level, Refusal, reason_name
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, TxId
from consensus.sandbox import scene
from consensus.sandbox.bank import Bank
from consensus.sandbox.client import Request
from consensus.sandbox.locks import waits_in
from consensus.sandbox.migrations import copies_in
from consensus.sandbox.moment import Moment
from consensus.sandbox.scene import SESSION, Mark
from consensus.sandbox.words import reason_words
from consensus.wording import listed

CARDS_MAX: Final = 4
_DEADLINE_NEAR: Final = 0.9
"""A countdown to a timeout is drawn only once at most this share of the timeout is left.

Without a fault, transfers and migrations finish sooner, so they show no countdown.
"""
_REFUSALS: Final = {
    Refusal.NOT_LEADER: "not the leader",
    Refusal.WRONG_OWNER: "wrong cluster",
}


# --- accounts ------------------------------------------------------------------------------------------


def accounts_of(moment: Moment, cluster: Cluster, is_blocked: bool) -> list[Mark]:
    bank = moment.bank
    cards = {account: card for account in bank.named if (card := _account(moment, cluster, account))}
    natives = [account for account in bank.shape.names if bank.topology.initial_owner(account) == cluster]
    if natives and cards.keys().isdisjoint(natives) and (card := _account(moment, cluster, natives[0])):
        cards[natives[0]] = card
    busy_last = sorted(cards, key=lambda account: bool(cards[account].keys() & {"holder", "tag"}))
    # An account that moves in takes the next place, and not that of one that is there.
    in_order = sorted(busy_last[-CARDS_MAX:], key=lambda account: (account not in natives, account))
    for card in cards.values() if is_blocked else ():
        if "holder" in card:
            card["remark"] = {"text": "stays locked", "tone": "bad"}
    return [cards[account] for account in in_order]


def _account(moment: Moment, cluster: Cluster, account: AccountId) -> Mark | None:
    bank = moment.bank
    state, name = bank.ahead[cluster.id], bank.shape.names[account]
    if account not in state.accounts:
        for copy in copies_in(state):
            if copy.id == account:
                return {"id": name, "balance": copy.balance, "tag": "copy", "isAbsent": True}
        if (forward := state.moves.forwards.get(account)) is not None:
            return {"id": name, "text": f"to cluster {forward.cluster}", "isAbsent": True}
        return None
    card = scene.account_of(state, account) | {"id": name, "waiters": _waiters(moment, cluster, account)}
    if account in state.moves.migrating:
        card["tag"] = "frozen"
    for node, fields in moment.events("paxos.applied"):
        if node in cluster.members and fields["s"] == state.slot and moment.bank.leads(node):
            card["isNew"] = account in fields.get("accounts", ())
    remark = _abort(moment, cluster, account) or _deadline(bank, cluster, account)
    return card | {"remark": remark or _older_copies(bank, cluster, account)}


def _waiters(moment: Moment, cluster: Cluster, account: AccountId) -> list[Mark]:
    leader = moment.bank.leader_of(cluster)
    waiters = [
        {"tx": wait.letter, "does": "waits", "why": f"older than {wait.holder}" if wait.is_older else ""}
        for wait in (waits_in(leader) if leader is not None else ())
        if wait.account == account
    ]
    for node, fields in moment.events("tx.vote"):
        request = moment.request(fields["tx"])
        if node in cluster.members and fields.get("why") == "lock_conflict" and account in request.accounts:
            waiters.append({"tx": request.letter, "does": "gives way", "why": "it is younger"})
    return waiters


def _abort(moment: Moment, cluster: Cluster, account: AccountId) -> Mark | None:
    """The remark on an account's card when a transaction on that account has just aborted; else None.

    The remark shows either the change that was undone, or that the account had too little money.
    """
    for node, fields in moment.events("tx.apply"):
        is_news = node in cluster.members and fields["s"] > moment.before.applied[cluster.id]
        # A node that restarts also applies the accounts' funding again, which is no request.
        if not is_news or fields["outcome"] != "aborted":
            continue
        request = moment.request(fields["tx"])
        if account not in request.accounts:
            continue
        change = request.changes[account]
        if moment.bank.shape.names[account] in moment.was_locked(cluster.id, request):
            return {"text": f"{request.letter}’s {change:+,} undone".replace("-", "−"), "tone": "bad"}
        if fields.get("why") == "insufficient_funds" and (
            remark := _shortage(moment, cluster, request, account)
        ):
            return remark
    for node, fields in moment.events("tx.vote"):
        if node in cluster.members and fields.get("why") == "insufficient_funds":
            return _shortage(moment, cluster, moment.request(fields["tx"]), account)
    return None


def _shortage(moment: Moment, cluster: Cluster, request: Request, account: AccountId) -> Mark | None:
    debit = -request.changes.get(account, 0)
    is_short = moment.bank.ahead[cluster.id].accounts[account].balance < debit
    return {"text": f"less than {debit:,}", "tone": "bad"} if is_short else None


def _deadline(bank: Bank, cluster: Cluster, account: AccountId) -> Mark | None:
    """The countdown on a frozen or locked account's card, until its migration or transfer times out.

    Returns None if there is no such timeout, or if it is still far away.
    """
    leader, state = bank.leader_of(cluster), bank.ahead[cluster.id]
    if leader is None:
        return None
    if (batch := state.moves.migrating.get(account)) is not None:
        due_us, whole_us = leader.source.deadline_us(batch), FLIP_WITHIN_US
    elif (holder := state.cross.locks.get(account)) is not None:
        due_us = leader.coordinator.deadline_us(holder)
        whole_us = int(bank.topology.timings.twopc_ms * 1_000)
    else:
        return None
    left_us = whole_us if due_us is None else due_us - bank.local_us(leader.ctx.me)
    if left_us <= 0:
        return {"text": "timed out", "timer": 0, "tone": "bad"}
    if left_us > _DEADLINE_NEAR * whole_us:
        return None
    return {"text": f"{left_us // 1_000} ms left", "timer": round(left_us / whole_us, 2)}


def _older_copies(bank: Bank, cluster: Cluster, account: AccountId) -> Mark | None:
    """A remark for the account's card, such as "n2: still 10", on nodes that lack its newest balance.

    In a bank of several clusters, it names only nodes from which the client has read the account. Returns
    None if there is no node to name.
    """
    requests = [each for each in bank.client.requests if not each.item and each.accounts == (account,)]
    newest = bank.ahead[cluster.id].accounts[account].balance
    older = {
        node: row.balance
        for node, replica in sorted(bank.replicas_of(cluster).items())
        if (row := replica.machine.state.accounts.get(account)) is not None and row.balance != newest
        if len(bank.topology.clusters) == 1 or any(each.node == node for each in requests)
    }
    if not older:
        return None
    stale = [each.node for each in requests if each.is_stale and each.node in older]
    balance = older[stale[0]] if stale else next(iter(older.values()))
    nodes = [f"n{node}" for node, its in older.items() if its == balance]
    who = ", ".join(nodes) if len(nodes) <= 2 else f"{len(nodes)} nodes"
    # With a rule off, a node may have gone another way, rather than lag behind.
    still = "still " if bank.watchman is None or stale else ""
    return {"text": f"{who}: {still}{balance:,}", "tone": "bad" if stale else ""}


# --- requests ------------------------------------------------------------------------------------------


def request_of(bank: Bank, request: Request, is_blocked: bool) -> Mark:
    names = bank.shape.names
    if request.item:
        payers, payees = (listed(map(names.get, side)) for side in (request.payers, request.payees))
        verb = "pay" if len(request.payers) > 1 else "pays"
        text = f"{payers} {verb} {request.amount:,}{' each' if len(request.accounts) > 2 else ''} to {payees}"
    else:
        level = "linearizable" if request.level == Level.LINEARIZABLE else "local"
        text = f"read {names[request.accounts[0]]}, {level}"
    card: Mark = {"tx": request.letter, "text": text}
    answer = answer_to(request)
    if request.result is not None:
        state = f"{answer}: stale" if request.is_stale else answer
        return card | {"state": f"answer {state}", "outcome": "stale" if request.is_stale else "answered"}
    if request.outcome is not None:
        why = f": {reason_words(reason_name(request.outcome.status))}" if request.outcome.status else ""
        return card | {"state": answer + why, "outcome": answer}
    if is_blocked:
        return card | {"state": "blocked", "outcome": "blocked"}
    return card | {"state": _progress(bank, request)}


def answer_to(request: Request) -> str:
    if request.result is not None:
        return f"{request.result.values[1]:,}"
    return "aborted" if request.outcome and request.outcome.status else "committed"


def obstacle_label(request: Request) -> str:
    return request.obstacle.kind.replace("_", " ")


def _progress(bank: Bank, request: Request) -> str:
    tx = TxId(SESSION, request.number)
    leaders = [leader for cluster in bank.topology.clusters if (leader := bank.leader_of(cluster))]
    for wait in (wait for leader in leaders for wait in waits_in(leader)):
        if wait.letter == request.letter:
            return f"waits for {wait.holder}"
    if any(request.number in state.sessions[SESSION].outcomes for state in bank.ahead.values()):
        return "decided, client not told"
    locks = sum(holder == tx for state in bank.ahead.values() for holder in state.cross.locks.values())
    if locks:
        needed = len(request.accounts)
        return "holds all its locks" if locks == needed else f"holds {locks} of {needed} locks"
    if request.refusal == Refusal.MIGRATING:
        return f"refused: {obstacle_label(request)}"
    if request.refusal is not None:
        return f"refused: {_REFUSALS.get(request.refusal, request.refusal.name.lower().replace('_', ' '))}"
    return "no answer yet"
