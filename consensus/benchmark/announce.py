"""Describes a benchmark's load in plain sentences, which users see before and during the run."""

from __future__ import annotations

from typing import Final

from consensus.benchmark import ycsb
from consensus.benchmark.distribution import HOTSPOT, ZIPF
from consensus.benchmark.explain import number, seconds
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.workloads import WORKLOADS

COMMUNITIES: Final = "communities"
DISTRIBUTION_SENTENCES: Final = {
    ZIPF: "A few accounts are used often, and most are used rarely.",
    HOTSPOT: "Four fifths of the operations use one tenth of the accounts.",
}
"""The sentence for each skewed distribution of accounts. The uniform distribution needs none."""


def announced(load: BenchOptions) -> str:
    """Describe a load: its clients, pace, length and operations."""
    sentences = [f"{_pace(load)}, {_duration(load)}.", _operation_mix(load)]
    if load.population == COMMUNITIES:
        sentences.append("Each account pays a few others again and again.")
    return " ".join([*sentences, *filter(None, [DISTRIBUTION_SENTENCES.get(load.distribution)])])


def _pace(load: BenchOptions) -> str:
    clients = "1 client" if load.clients == 1 else f"{load.clients:,} clients"
    if load.rate:
        return f"{clients} begin {number(load.rate)} operations each second"
    return f"{clients} send one operation after the other, each as soon as the last is answered"


def _duration(load: BenchOptions) -> str:
    if not load.transactions:
        return f"for {seconds(load.duration_s)}"
    until = f"until {load.transactions:,} have ended"
    return f"{until}: about {seconds(load.transactions / load.rate)}" if load.rate else until


def _operation_mix(load: BenchOptions) -> str:
    workload = WORKLOADS.get(load.mix)
    if workload and workload.sentence:
        return workload.sentence
    if load.read_pct >= 100:
        return "All of them read a balance."
    others = 100 - load.read_pct
    if load.mix == ycsb.ANY:
        modified = others * load.modify_pct / 100
        changed = f", {modified:.3g} % read one and then change it" if modified else ""
        return f"{load.read_pct:.3g} % of them read a balance, {others - modified:.3g} % change one{changed}."
    read = f"{load.read_pct:.3g} % of them read a balance, the others" if load.read_pct else "All of them"
    across = f", {load.cross_pct:.3g} % of these across two clusters" if load.cross_pct else ""
    return f"{read} move money{across}."
