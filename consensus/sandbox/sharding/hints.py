"""How the bank itself finds an account: without a directory. ``protocol/shard_map.py`` has the real map."""


class Hints:
    """Where each account has been, and which of those places the client has heard of.

    Here the news of a move reaches every cluster at once, so each can give the newest hints.
    """

    def __init__(self, owners: dict[int, int]) -> None:
        self.homes = {account: [cluster] for account, cluster in owners.items()}
        """The cluster of each account, in each of its epochs."""
        self.heard = dict.fromkeys(owners, 0)
        """The epoch of the client's hint about each account."""

    @property
    def client_map(self) -> dict[int, int]:
        return {account: self.homes[account][epoch] for account, epoch in self.heard.items()}

    def epoch(self, account: int) -> int:
        return len(self.homes[account]) - 1

    def move(self, account: int, cluster: int) -> None:
        if cluster != self.homes[account][-1]:
            self.homes[account].append(cluster)

    def hear(self, account: int, epoch: int) -> bool:
        """The higher epoch wins. Returns whether the client has taken the hint."""
        is_news = epoch > self.heard[account]
        if is_news:
            self.heard[account] = epoch
        return is_news

    def hear_all(self) -> None:
        """Give the client the newest hint on every account. A real refusal also has hints on others."""
        for account in self.homes:
            self.hear(account, self.epoch(account))
