"""Finds the options of ``manage.py bench`` that have no effect beside its other options."""

import argparse
from collections.abc import Iterator, Mapping
from typing import Any

from consensus.benchmark.explain import COMMUNITIES
from consensus.benchmark.options import DEFAULT_BANK_SIZES, BenchOptions
from consensus.benchmark.ycsb import CONFIGURABLE_WORKLOAD


class StoreAndNote(argparse.Action):
    """Stores an option's value, and adds the option's name to ``given``.

    The value alone does not show that the user gave the option, since it may equal the default.
    """

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: Any, _: Any = None
    ) -> None:
        setattr(namespace, self.dest, values)
        namespace.given = (*getattr(namespace, "given", ()), self.dest)


def unused_options(options: Mapping[str, Any], load: BenchOptions | None) -> Iterator[str]:
    """Yield a message for each reason why options that the user gave have no effect.

    ``load`` is None for a series, which has no single load.
    """
    given = {*options.get("given", ()), *(name for name, value in options.items() if value is True)}
    for names, reason in (*_by_target(options), *(_by_load(options, load) if load else ())):
        if flags := [f"--{name.replace('_', '-')}" for name in names if name in given]:
            yield f"bench: {', '.join(flags)} {'has' if len(flags) == 1 else 'have'} no effect {reason}"


def _by_target(options: Mapping[str, Any]) -> Iterator[tuple[tuple[str, ...], str]]:
    yield ("only", "against_commit", "quick", "no_site"), "without --against-floor"
    if options["site"] or options["bank"]:
        yield tuple(DEFAULT_BANK_SIZES), "on a running bank, which keeps its size and its balances"
    yield (("progress",), "with --site") if options["site"] else (("token",), "without --site")
    if not options["vary"]:
        yield ("rounds",), "without --vary"


def _by_load(options: Mapping[str, Any], load: BenchOptions) -> Iterator[tuple[tuple[str, ...], str]]:
    if load.replay:
        drawn = ("cross_shard", "read_only", "distribution", "skewness", "amount", "transfer_seed")
        # The result of a replay in epochs names these itself.
        timing = () if options["epochs"] else ("duration", "warmup")
        yield (*drawn, *timing), "with --replay: the file decides the transfers"
    elif load.population == COMMUNITIES:
        yield ("cross_shard", "distribution", "skewness"), "among communities, which decide who pays whom"
    if options["bills"] and not load.bill_pct:
        yield ("bills",), "without the preset communities, or with --bulk, --replay or --engine command:…"
    if load.mix != CONFIGURABLE_WORKLOAD:
        yield ("read_modify_write",), f"without --mix {CONFIGURABLE_WORKLOAD}"
    if load.consistency != "bounded":
        yield ("max_age_ms",), "without --consistency bounded"
    if not load.rate and not options["sweep"]:
        yield ("arrivals",), "without --rate"
