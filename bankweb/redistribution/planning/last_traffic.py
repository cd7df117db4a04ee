"""Keeps a sample of the last real (not ambient) traffic, so that an idle bank's map has something to show.

The map shows how many of the sampled transfers would cross clusters under the present owners. No plan and no
trigger reads the sample. It survives a restart, but not a reset or a restore. It is replaced by newer traffic
if that has more than a few transfers, which is checked while a map is open and when a redistribution ends.

The times at which a load began, flowed and ended are explained in :class:`..traffic.Loads`.
"""

import asyncio
import datetime
import io
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

from bankweb.ledger.gateway import identity
from bankweb.ledger.undone import is_other_bank
from bankweb.orchestration.experiments import REDISTRIBUTION
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.redistribution import models, records
from bankweb.redistribution.planning import overfitting
from bankweb.redistribution.schemas import EffectOnLastTraffic, TrafficOrigin
from bankweb.redistribution.traffic import FEW_MAX, PARTNERS_SPAN_S, STRAGGLERS_S, gatherer, loads, now_ms
from bankweb.runs.jobs import Jobs
from consensus.redistribution.plans import Placement

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample
    from consensus.redistribution.picture import Grouping, Picture

SAMPLED_MAX: Final = 10_000
"""The most transactions in the sample.

That gives the cross-cluster share to within half a percentage point.
"""
REGROUP_SHARE: Final = 0.1
"""Groups are searched again only once this share of the window is new traffic.

The search is costly, and rearranges every dot on the map.
"""


@dataclass(frozen=True, eq=False)
class LastTraffic:
    incarnation: int
    bank: str
    origin: TrafficOrigin
    ended_ms: float
    """The time of its newest transaction, on the clock of :func:`now_ms`."""
    sample: Sample
    grouping: Grouping
    """The groups of accounts that were found in the whole window. The sample is too small to show groups."""

    @property
    def age_s(self) -> float:
        return (now_ms() - self.ended_ms) / 1_000

    @property
    def ended(self) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.ended_ms / 1_000, datetime.UTC)

    @property
    def newer_from_ms(self) -> float:
        """The time from which transactions count as newer than this sample."""
        return self.ended_ms + (1.0 if self.origin == "user" else 1_000 * STRAGGLERS_S)

    def newer(self) -> Sample:
        """The transactions of the last minutes that came after this sample, without the ambient ones."""
        from_ms = max(self.newer_from_ms, now_ms() - 1_000 * PARTNERS_SPAN_S)
        is_of_newest_load = self.origin != "user" and loads().flowing_ms <= self.ended_ms
        return gatherer().since(max(from_ms, loads().stragglers_until_ms) if is_of_newest_load else from_ms)

    def share_pct(self, blocks: Ids) -> float:
        return round(self.sample.cross_shard_pct(blocks), 2)

    async def expected_pct(self, blocks: Ids) -> float | None:
        """The share across to expect of new traffic, if the owners ``blocks`` were planned from this sample.

        The sample's own share would then be too optimistic. Returns None if no plan in effect has seen it.
        """
        moved = [(row, row.moved) for row in await records.newest_with_moves(made=True)]
        return overfitting.expected_pct(self.share_pct(blocks), self.ended_ms, moved)

    async def effect(
        self, row: models.Redistribution, count: int, before: Ids, after: Ids
    ) -> EffectOnLastTraffic:
        """This sample's share across before and after ``count`` moves of ``row``.

        ``before`` and ``after`` are the owners of the accounts.
        """
        shares = self.share_pct(before), self.share_pct(after)
        rows = await records.newest_with_moves(made=True)
        earlier = [(other, other.moved) for other in rows if other.key != row.key]
        was = overfitting.expected_pct(shares[0], self.ended_ms, earlier)
        will_be = overfitting.expected_pct(shares[1], self.ended_ms, [(row, count), *earlier])
        if was is None and will_be is None:
            return EffectOnLastTraffic(self.origin, *shares)
        expected = [shares[0] if was is None else was, shares[1] if will_be is None else will_be]
        return EffectOnLastTraffic(self.origin, *shares, expected)

    def picture(self, placement: Placement, names: Mapping[int, str]) -> Picture:
        from consensus.redistribution.picture import Picture  # it needs NumPy

        return Picture(self.sample, placement.blocks, placement.clusters, names=names, grouping=self.grouping)


class Keeper(Listener):
    def __init__(self) -> None:
        self.jobs = Jobs("keeping the last traffic")
        self._lock = asyncio.Lock()
        self._kept: LastTraffic | None = None
        self._has_read = False
        self._grouped_until_ms = 0.0
        """The time of the newest transaction from which the groups of trading accounts were last computed."""
        self._result: tuple[float, Sample] | None = None

    def note_result(self, measured: Sample) -> None:
        """Remember the demonstration transfers on which a redistribution's result was measured.

        They become the stored sample until more transfers flow, so that the map agrees with that result.
        """
        self._result = now_ms(), measured

    async def stored(self) -> LastTraffic | None:
        """The stored sample, without renewing it; None unless it is of the present bank and incarnation."""
        if not self._has_read:
            row = await records.last_traffic()
            self._kept, self._has_read = self._kept or (row and _from_row(row)), True
        kept, traffic = self._kept, gatherer()
        if kept is None or is_other_bank(kept.bank):
            return None
        has_its_accounts = kept.sample.vertices <= traffic.placement.accounts
        return kept if has_its_accounts and kept.incarnation == traffic.incarnation else None

    async def renewed(self) -> LastTraffic | None:
        """Return the stored sample. First replace it if more than a few real transactions are newer."""
        async with self._lock:
            kept = await self.stored()
            since_ms = max(loads().window_from_ms, kept.newer_from_ms if kept else 0.0)
            if (ended_ms := gatherer().end_of_real_traffic(since_ms)) is not None:
                await self._take(ended_ms, kept)
            return await self.stored()

    async def _take(self, ended_ms: float, earlier: LastTraffic | None) -> None:
        from consensus.redistribution.picture import grouping_of  # it needs NumPy

        traffic = gatherer()
        incarnation, bank, origin = traffic.incarnation, identity(), _origin()
        if origin != "user" and loads().has_ended:
            ended_ms = min(ended_ms, loads().ended_ms)  # a few by hand may have followed the load
        window = await traffic.window()
        if window.count <= FEW_MAX:  # a reset or another load has just begun a new one
            return
        if earlier is not None and earlier.sample.vertices == window.vertices and self._has_groups_of(window):
            grouping = replace(earlier.grouping, transactions=window.count, uses=window.uses())
        else:
            grouping = await asyncio.to_thread(grouping_of, window)
            self._grouped_until_ms = ended_ms
        shown, fit_ms = window, await overfitting.newest_fit_ms()
        if origin == "trial":
            shown = self._trial_transfers(window)
        elif loads().window_from_ms < fit_ms < ended_ms:  # a plan has seen the older part of the window
            unseen = await asyncio.to_thread(traffic.since, fit_ms)
            if unseen.count <= FEW_MAX:
                ended_ms = fit_ms  # these few are listed as newer ones
            elif unseen.count < window.count:
                shown = unseen
        if traffic.incarnation != incarnation:  # the placement may have lost accounts of the window
            return
        sample = await asyncio.to_thread(
            _sample_of, shown.among(window.vertices), traffic.placement.blocks.copy()
        )
        self._kept = LastTraffic(incarnation, bank, origin, ended_ms, sample, grouping)
        records.save_only_row(await asyncio.to_thread(_to_row, self._kept))

    def _trial_transfers(self, window: Sample) -> Sample:
        """Choose the sample to store when the last traffic was the site's own demonstration traffic.

        That is the transfers on which the plan's result was measured, or else the newest in ``window``. The
        plan has not seen those, so they do not make it look better than it is.
        """
        import numpy as np

        if self._result is not None:
            measured_ms, measured = self._result
            has_flowed_since = loads().flowing_ms > measured_ms
            if not has_flowed_since and measured.count > FEW_MAX:
                return measured
        return window.select(np.arange(window.count) >= window.count - SAMPLED_MAX)

    def _has_groups_of(self, window: Sample) -> bool:
        if self._grouped_until_ms <= loads().window_from_ms:  # they are of an earlier window
            return False
        return gatherer().since(self._grouped_until_ms + 1).count < REGROUP_SHARE * window.count

    def on_event(self, event: dict[str, Any]) -> None:
        # A restart of the bank forgets the traffic, and no map may be open before it.
        if event["k"] == "experiment" and (event["what"], event["phase"]) == (REDISTRIBUTION, "end"):
            self.jobs.start(self.renewed())

    async def close(self) -> None:
        await self.jobs.join()


def _origin() -> TrafficOrigin:
    last = loads()
    if last.is_own:
        return "trial"
    is_followed = last.has_ended and gatherer().end_of_real_traffic(last.stragglers_until_ms) is not None
    has_flowed_since_reset = last.flowing_ms > last.reset_ms
    return "load" if has_flowed_since_reset and not is_followed else "user"


def _sample_of(transactions: Sample, blocks: Ids) -> Sample:
    """Draw at most :data:`SAMPLED_MAX` of ``transactions`` at random, preserving their share across.

    ``blocks`` has the owner of each account, which decides whether a transaction crosses clusters.
    """
    import numpy as np

    count = transactions.count
    if count <= SAMPLED_MAX:
        return transactions
    order = np.lexsort((np.random.default_rng(0).random(count), transactions.crosses(blocks)))
    is_drawn = np.zeros(count, dtype=np.bool_)
    is_drawn[order[np.arange(SAMPLED_MAX) * count // SAMPLED_MAX]] = True
    return transactions.select(is_drawn)


def _to_row(kept: LastTraffic) -> models.LastTraffic:
    import numpy as np

    file, sample, grouping = io.BytesIO(), kept.sample, kept.grouping
    np.savez_compressed(
        file, start=sample.start, accounts=sample.accounts, uses=grouping.uses, groups=grouping.groups
    )
    return models.LastTraffic(
        incarnation=kept.incarnation,
        bank=kept.bank,
        origin=kept.origin,
        ended=kept.ended,
        transactions=grouping.transactions,
        arrays=file.getvalue(),
    )


def _from_row(row: models.LastTraffic) -> LastTraffic:
    import numpy as np

    from consensus.redistribution.partitioner.traffic import Sample
    from consensus.redistribution.picture import Grouping

    arrays = dict(np.load(io.BytesIO(row.arrays)))
    uses = arrays["uses"]
    return LastTraffic(
        row.incarnation,
        row.bank,
        cast("TrafficOrigin", row.origin),
        min(1_000 * row.ended.timestamp(), now_ms()),  # the clock may have been set back
        Sample(len(uses), arrays["start"], arrays["accounts"], np.zeros_like(uses)),
        Grouping(row.transactions, uses, arrays["groups"]),
    )


@cache
def keeper() -> Keeper:
    """The process-wide :class:`Keeper`; it starts listening on first use."""
    listener = Keeper()
    connections().listeners.append(listener)
    return listener
