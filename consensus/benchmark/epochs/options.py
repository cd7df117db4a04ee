"""The options of a replay in epochs. NumPy is not imported, so commands and forms can check them quickly."""

import importlib.util
import shutil
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from consensus.benchmark.generator import LoadError
from consensus.benchmark.parameters import BY_NAME, EPOCHS, PARAMETERS

COMMAND: Final = "command:"
PYTHON: Final = "python:"
USERS: Final = (COMMAND, PYTHON)
"""The prefixes of the placements that run the user's code, which only the command line accepts."""
FIXED: Final = ("hash", "ring", "ranges")
"""The placements that never move an account."""
BY_NUMBER: Final = "by-number"
"""The value of ``newcomers`` that reads each name in the file as an account id.

The account then starts in the cluster whose initial range has that id.
"""
NAMES: Final = tuple(parameter.name for parameter in PARAMETERS if parameter.group == EPOCHS)
UNUSED: Final = ("duration", "speed", "warmup", "connections", "generators")
"""The benchmark parameters that do not apply to a replay in epochs.

Such a replay always sends the whole file at full speed, from one process.
"""


class EpochOptions(msgspec.Struct, frozen=True):
    """The options of a replay in epochs. :data:`~consensus.benchmark.parameters.PARAMETERS` explains each."""

    epochs: int
    placement: str
    newcomers: str
    move_price: float
    max_moves: int
    load_slack: float
    fade: float
    seed: int

    @classmethod
    def of(cls, given: Mapping[str, Any]) -> EpochOptions:
        """Check the ``given`` options and add the defaults. Raises LoadError, naming the wrong option."""
        values = {
            name: BY_NAME[name].default if given.get(name) is None else given[name]
            for name in (*NAMES, "seed")
        }
        values["newcomers"] = values["newcomers"] or (
            "anywhere" if values["placement"] in FIXED else "beside"
        )
        for name, value in values.items():
            if not BY_NAME[name].allows(value) and not (name == "placement" and value.startswith(USERS)):
                others = f", {COMMAND}PROGRAM or {PYTHON}FILE:FUNCTION" if name == "placement" else ""
                raise LoadError(f"{name.replace('_', '-')}: {BY_NAME[name].requirement}{others}, not {value}")
        if hint := missing_partitioner(values["placement"]):
            raise LoadError(f"placement: {hint}")
        return cls(**values)


def effective(parameters: Mapping[str, Any]) -> set[str]:
    """The names of the ``parameters`` that have influenced a replay in epochs.

    A result stores a value for every parameter, even for one that its kind of run ignores.
    """
    names = {"replay", "epochs", "placement", "newcomers", "clusters", "accounts"}
    limits = {"transactions"}
    if parameters["placement"] not in FIXED:
        names |= {"load_slack", "fade", "seed"}
        limits.add("max_moves")
    elif parameters["newcomers"] == "beside":
        names.add("fade")
    elif parameters["newcomers"] != BY_NUMBER and parameters["placement"] != "ranges":
        names.add("seed")
    if parameters["placement"] == "ours":
        names.add("move_price")
    if not parameters["dry_run"]:
        names |= {"nodes", "balance", "clients", "bulk"}
        limits |= {"node_delay_ms", "cluster_delay_ms"} | (set() if parameters["bulk"] else {"retries"})
    return names | {name for name in limits if parameters.get(name)}


def misplaced_parameter(given: Mapping[str, Any]) -> tuple[str, str] | None:
    """The first parameter that does not go with the others, and why."""
    if not given.get("epochs"):
        name = next((name for name in NAMES[1:] if given.get(name) is not None), "")
        name = name or ("dry_run" if given.get("dry_run") else "")
        return (name, "goes with epochs only") if name else None
    if not given.get("replay"):
        return "epochs", "goes with a file to replay only"
    if given.get("engine") not in (None, BY_NAME["engine"].default):
        return "engine", "only the bank itself can move accounts between epochs"
    if given.get("newcomers") == BY_NUMBER and (given.get("bank") or not given.get("accounts")):
        return "newcomers", f"{BY_NUMBER} needs a private bank, with as many accounts as the file's bank has"
    return ("sweep", "does not go with epochs") if given.get("sweep") else None


def missing_partitioner(placement: str) -> str:
    """How to install the partitioner of ``placement``; empty if nothing is missing."""
    if placement == "metis" and not (importlib.util.find_spec("pymetis") or shutil.which("gpmetis")):
        return "METIS is not installed: pip install pymetis, or put gpmetis on the PATH"
    if placement == "mtkahypar" and not importlib.util.find_spec("mtkahypar"):
        return "Mt-KaHyPar is not installed: pip install mtkahypar"
    return ""
