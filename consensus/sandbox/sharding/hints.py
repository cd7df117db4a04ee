"""A small model of how the bank finds an account's owner: by hints in a shard map, without a directory.

It serves the sharding demo. ``protocol/shard_map.py`` has the real shard map.
"""


class Hints:
    """The clusters that have owned each account, and which of them the client believes to be the owner now.

    As a simplification, all clusters learn of a migration at once, so any of them can give the newest hint.
    """

    def __init__(self, owners: dict[int, int]) -> None:
        self.homes = {account: [cluster] for account, cluster in owners.items()}
        """For each account, the clusters that have owned it, in order. The index in the list is the epoch."""
        self.heard = dict.fromkeys(owners, 0)
        """For each account, the epoch of the newest hint that the client has heard about its owner."""

    @property
    def client_map(self) -> dict[int, int]:
        return {account: self.homes[account][epoch] for account, epoch in self.heard.items()}

    def epoch(self, account: int) -> int:
        return len(self.homes[account]) - 1

    def move(self, account: int, cluster: int) -> None:
        if cluster != self.homes[account][-1]:
            self.homes[account].append(cluster)

    def hear(self, account: int, epoch: int) -> bool:
        """Tell the client who owned ``account`` in ``epoch``. Returns whether it has taken the hint.

        The client ignores a hint unless its epoch is higher than that of the hint which it already has.
        """
        is_news = epoch > self.heard[account]
        if is_news:
            self.heard[account] = epoch
        return is_news

    def hear_all(self) -> None:
        """Tell the client the current owner of every account.

        This models a refusal in the real bank, which also carries hints on accounts that were not asked for.
        """
        for account in self.homes:
            self.hear(account, self.epoch(account))
