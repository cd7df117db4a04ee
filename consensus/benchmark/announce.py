"""Describes a benchmark's load in plain sentences, which users see before and during the run."""

from __future__ import annotations

from typing import Final

from consensus.benchmark import ycsb
from consensus.benchmark.distribution import HOTSPOT, ZIPF
from consensus.benchmark.explain import number, seconds
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.workloads import WORKLOADS

COMMUNITIES: Final = "communities"
"""A value of the option ``population``: each account pays the same few others repeatedly."""
DISTRIBUTION_SENTENCES: Final = {
    ZIPF: "A few accounts are used often, and most are used rarely.",
    HOTSPOT: "Four fifths of the operations use one tenth of the accounts.",
}
"""The sentence for each skewed distribution of accounts. The uniform distribution needs none."""


def describe_load(load: BenchOptions) -> str:
    """Describe a load: its clients, pace, length and operations."""
    sentences = [f"{_describe_pace(load)}, {_describe_duration(load)}.", _describe_mix(load)]
    if load.population == COMMUNITIES:
        sentences.append("Each account pays a few others again and again.")
    if load.distribution in DISTRIBUTION_SENTENCES:
        sentences.append(DISTRIBUTION_SENTENCES[load.distribution])
    return " ".join(sentences)


def _describe_pace(load: BenchOptions) -> str:
    clients_text = "1 client" if load.clients == 1 else f"{load.clients:,} clients"
    begin_verb, send_verb = ("begins", "sends") if load.clients == 1 else ("begin", "send")
    if load.rate:
        return f"{clients_text} {begin_verb} {number(load.rate)} operations each second"
    return f"{clients_text} {send_verb} one operation after the other, each as soon as the last is answered"


def _describe_duration(load: BenchOptions) -> str:
    if not load.transactions:  # the load is limited by time, not by a number of transactions
        return f"for {seconds(load.duration_s)}"
    until_text = f"until {load.transactions:,} have ended"
    return f"{until_text}: about {seconds(load.transactions / load.rate)}" if load.rate else until_text


def _describe_mix(load: BenchOptions) -> str:
    workload = WORKLOADS.get(load.mix)
    if workload and workload.sentence:
        return workload.sentence
    if load.read_pct >= 100:
        return "All of them read a balance."
    if load.mix == ycsb.CONFIGURABLE_WORKLOAD:  # the YCSB workload whose percentages come from the options
        write_pct = 100 - load.read_pct
        read_write_pct = write_pct * load.modify_pct / 100
        write_only_pct = write_pct - read_write_pct
        read_write_clause = f", {read_write_pct:.3g} % read one and then change it" if read_write_pct else ""
        return (
            f"{load.read_pct:.3g} % of them read a balance, "
            f"{write_only_pct:.3g} % change one{read_write_clause}."
        )
    subject = f"{load.read_pct:.3g} % of them read a balance, the others" if load.read_pct else "All of them"
    cross_cluster_clause = f", {load.cross_pct:.3g} % of these across two clusters" if load.cross_pct else ""
    return f"{subject} move money{cross_cluster_clause}."
