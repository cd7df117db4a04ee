"""Builds histories for the tests of the history checker.

As in Jepsen, an operation has an ``invoke`` event and an answer: ``ok``, ``fail`` or ``info`` (unknown).
A transfer's *legs* are pairs of an account and its balance change. An account's *version* counts its changes.
"""

from random import Random

from consensus.verification.checker.history import AccountState, Event, History, Position, collect

INITIAL_BALANCE = 100


def genesis(account_count: int, balance: int = INITIAL_BALANCE) -> Event:
    """The first event of a history, which gives the initial state of accounts 0 to ``account_count - 1``."""
    return Event(
        "bank",
        "ok",
        "genesis",
        "genesis",
        0,
        accounts={account: AccountState(0, balance) for account in range(account_count)},
    )


def random_correct_history(
    random: Random,
    operation_count: int,
    account_count: int,
    *,
    unknown_rate: float = 0.0,
    spread_ns: int = 40,
) -> list[Event]:
    """A random history of a correct bank, in which operation i takes effect at time 100 + 10 * i.

    An operation begins up to ``spread_ns`` before that time and ends up to ``spread_ns`` after it.
    ``unknown_rate`` is the probability that the answer to a transfer is lost.
    """
    state_by_account = dict.fromkeys(range(account_count), (0, INITIAL_BALANCE))  # (version, balance)
    events = [genesis(account_count)]
    for index in range(operation_count):
        effect_time = 100 + 10 * index
        begin_ns, end_ns = (
            effect_time - random.randint(0, spread_ns),
            effect_time + random.randint(0, spread_ns),
        )
        process, name = f"p{index}", f"op{index}"
        kind = random.choice(
            ["transfer", "transfer", "read", "audit"] if account_count < 20 else ["transfer", "read"]
        )
        if kind != "transfer":
            read_accounts = (
                list(state_by_account) if kind == "audit" else random.sample(list(state_by_account), 2)
            )
            account_states = {account: AccountState(*state_by_account[account]) for account in read_accounts}
            events.append(Event(process, "invoke", kind, name, begin_ns))
            events.append(Event(process, "ok", kind, name, end_ns, accounts=account_states))
            continue
        sender, receiver = random.sample(list(state_by_account), 2)
        amount = random.randint(1, 60)
        legs = [(sender, -amount), (receiver, amount)]
        events.append(Event(process, "invoke", "transfer", name, begin_ns, legs=legs))
        _, sender_balance = state_by_account[sender]
        has_funds = sender_balance >= amount
        is_answer_lost = random.random() < unknown_rate
        # Half of the unanswered transfers never reach the bank.
        if has_funds and not (is_answer_lost and random.random() < 0.5):
            for account, delta in legs:
                version, balance = state_by_account[account]
                state_by_account[account] = (version + 1, balance + delta)
        if is_answer_lost:
            events.append(Event(process, "info", "transfer", name, end_ns))
        elif has_funds:
            account_states = {account: AccountState(*state_by_account[account]) for account, _ in legs}
            positions = [Position(1, index + 1, 0)]
            events.append(
                Event(process, "ok", "transfer", name, end_ns, positions=positions, accounts=account_states)
            )
        else:
            account_states = {sender: AccountState(*state_by_account[sender])}
            reason = "insufficient_funds"
            events.append(
                Event(process, "fail", "transfer", name, end_ns, accounts=account_states, reason=reason)
            )
    return events


def to_history(events: list[Event]) -> History:
    """Pair each invocation with its answer, numbering the events like the lines of a file."""
    return collect(enumerate(events, 1))


def successful_op(
    name: str,
    begin_ns: int,
    end_ns: int,
    legs: list[tuple[int, int]],
    state_by_account: dict[int, tuple[int, int]],
) -> list[Event]:
    """The two events of a committed transfer, or of a read if ``legs`` is empty.

    ``state_by_account`` holds the (version, balance) pairs that the answer reports.
    """
    op = "transfer" if legs else "read"
    account_states = {account: AccountState(*value) for account, value in state_by_account.items()}
    return [
        Event(name, "invoke", op, name, begin_ns, legs=legs),
        Event(name, "ok", op, name, end_ns, accounts=account_states),
    ]
