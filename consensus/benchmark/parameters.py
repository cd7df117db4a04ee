"""The table of all parameters of a benchmark, its presets, and their values in words.

The options of ``manage.py bench``, the site's form, the REST API and its OpenAPI schema are all built from
this table.
"""

from typing import Any, Final, NamedTuple

from consensus.benchmark import ycsb
from consensus.benchmark.distribution import DISTRIBUTIONS, SKEWNESS, UNIFORM, ZIPF
from consensus.benchmark.engines import ENGINES, PAXOS, TITLES
from consensus.benchmark.pace import ARRIVALS, POISSON
from consensus.benchmark.replay import times
from consensus.benchmark.workloads import WORKLOADS
from consensus.files import numbers
from consensus.protocol.messages.client import Level

BILL_PCT: Final = 10.0
"""The percentage of shared bills in the preset ``communities``, and in the site's trial transfers."""
PRESETS: Final[dict[str, dict[str, Any]]] = {
    "default": {
        "transactions": 10_000, "rate": 1_000.0, "clients": 10, "cross_pct": 20.0, "read_pct": 10.0,
    },
    "high-throughput": {"transactions": 50_000, "clients": 50},
    "cross-shard": {
        "transactions": 20_000, "rate": 500.0, "clients": 20, "cross_pct": 80.0, "read_pct": 10.0,
    },
    "stress": {
        "transactions": 100_000, "rate": 5_000.0, "clients": 100, "cross_pct": 30.0, "read_pct": 20.0,
    },
    "read-only": {"transactions": 50_000, "clients": 50, "read_pct": 100.0},
    "smallbank": {"transactions": 50_000, "clients": 50, "cross_pct": 20.0, "mix": "smallbank"},
    **{
        name: {
            "transactions": 50_000, "clients": 50, "mix": name,
            "distribution": ZIPF, "skewness": ycsb.SKEWNESS,
        }
        for name in ycsb.READ_SHARE  # its keys are the names of the YCSB workloads
    },
    "communities": {
        "transactions": 100_000, "clients": 100, "population": "communities", "bill_pct": BILL_PCT,
    },
}  # fmt: skip
"""The named sets of parameter values that ``--preset`` selects.

The first four match the presets of the course's reference solution.
"""


CLIENTS_MAX: Final = 10_000
BULK_MAX: Final = 1_000_000
BULK_IN_FLIGHT_MAX: Final = 2_000_000
"""The most transfers that a load may have in flight in bulks: its clients times the size of a bulk."""
DELAY_MS_MAX: Final = 1_000
GENERATORS_MAX: Final = 16
RETRIES: Final = 10
RETRIES_MAX: Final = 100
REPLAY_SPEED_MIN: Final = 0.001
REPLAY_SPEED_MAX: Final = 1e9
POPULATIONS: Final = ("anybody", "communities")
TRANSFERS: Final = "transfers"
SMALLBANK: Final = "smallbank"
LEVELS: Final = tuple(level.name.lower() for level in Level)
MIXES: Final = (TRANSFERS, *WORKLOADS)

# The groups of parameters.
LOAD: Final = "load"  # how much is sent
DRAWN: Final = "drawn"  # how operations are chosen
BANK: Final = "bank"  # the size of a private bank
FILE: Final = "file"  # how a file of transfers is read
EPOCHS: Final = "epochs"  # how accounts are placed between the epochs of a replay


class Parameter(NamedTuple):
    """One parameter of a benchmark.

    Attributes:
        default: used where neither the user nor a preset gives a value.
        least, most: the bounds of a number; for a string, ``most`` is the maximum length.
        zero_means: the text that is shown for 0 or an empty string, if that value has a special meaning.
        field: its name in :class:`~consensus.benchmark.options.BenchOptions`; empty if that class lacks it.
        group: the group of related parameters that it belongs to; empty for ``preset`` and ``engine``.
        at_site: whether the Django site offers it. The command offers every parameter.
    """

    name: str
    kind: type[int] | type[float] | type[str]
    default: Any
    label: str
    hint: str
    least: float = 0
    most: float = 0
    choices: tuple[str, ...] = ()
    zero_means: str = ""
    field: str = ""
    group: str = ""
    at_site: bool = True

    @property
    def flag(self) -> str:
        return f"--{self.name.replace('_', '-')}"

    @property
    def is_number(self) -> bool:
        return self.kind is not str

    @property
    def requirement(self) -> str:
        if self.choices:
            return f"must be one of {', '.join(self.choices)}"
        number_format = ",d" if self.kind is int else ",g"
        return f"must be {self.least:{number_format}} to {self.most:{number_format}}"

    def allows(self, value: Any) -> bool:
        return value in self.choices if self.choices else bool(self.least <= value <= self.most)


def _load_parameter(
    name: str, kind: type, default: Any, label: str, hint: str, **attributes: Any
) -> Parameter:
    return Parameter(name, kind, default, label, hint, **{"field": name, "group": LOAD, **attributes})


def _drawn_parameter(
    name: str, kind: type, default: Any, label: str, hint: str, **attributes: Any
) -> Parameter:
    return _load_parameter(name, kind, default, label, hint, **{"group": DRAWN, **attributes})


def _bank_parameter(name: str, default: int, label: str, hint: str, least: int, most: int) -> Parameter:
    return Parameter(name, int, default, label, hint, least, most, group=BANK)


PARAMETERS: Final = (
    Parameter("preset", str, None, "Preset", "a named set of parameters", choices=tuple(PRESETS)),
    Parameter(
        "engine", str, PAXOS, "System", "start another system and put the same load on it", choices=ENGINES
    ),
    _load_parameter(
        "transactions",
        int,
        0,
        "Operations",
        "transfers and reads to measure",
        most=10**9,
        zero_means="as many as come",
    ),
    _load_parameter(
        "duration",
        float,
        5.0,
        "Seconds",
        "seconds to measure, in place of a number of operations",
        least=0.1,
        most=86_400,
        field="duration_s",
    ),
    _load_parameter(
        "clients",
        int,
        50,
        "Clients",
        "operations in flight, one for each client",
        least=1,
        most=CLIENTS_MAX,
    ),
    _load_parameter(
        "bulk",
        int,
        0,
        "Transfers in a call",
        "transfers that a client sends in one bulk call",
        most=BULK_MAX,
        zero_means="no bulks",
    ),
    _load_parameter(
        "connections",
        int,
        0,
        "Connections",
        "sockets that the clients share",
        most=CLIENTS_MAX,
        zero_means="one per leader",
    ),
    _load_parameter(
        "generators",
        int,
        1,
        "Load generators",
        "processes that send the operations",
        least=1,
        most=GENERATORS_MAX,
    ),
    _load_parameter(
        "rate",
        float,
        0.0,
        "Rate per second",
        "operations that begin each second, whether or not the bank keeps up",
        most=1e6,
        zero_means="as fast as it goes",
    ),
    _load_parameter(
        "arrivals",
        str,
        POISSON,
        "Times between them",
        "how operations are spaced if a rate is set",
        choices=ARRIVALS,
        at_site=False,
    ),
    _load_parameter(
        "cross_shard",
        float,
        0.0,
        "Across clusters, %",
        "percent of transfers between two clusters",
        most=100,
        field="cross_pct",
    ),
    _load_parameter(
        "read_only",
        float,
        0.0,
        "Reads, %",
        "percent of operations that only read a balance",
        most=100,
        field="read_pct",
    ),
    _load_parameter(
        "retries",
        int,
        RETRIES,
        "Retries",
        "retries of a transfer after a lock conflict",
        most=RETRIES_MAX,
        at_site=False,
    ),
    _load_parameter(
        "node_delay",
        float,
        0.0,
        "Delay within a cluster, ms",
        "milliseconds added to each message between two nodes of a cluster",
        most=DELAY_MS_MAX,
        field="node_delay_ms",
        at_site=False,
    ),
    _load_parameter(
        "cluster_delay",
        float,
        0.0,
        "Delay between clusters, ms",
        "milliseconds added to each message from one cluster to another",
        most=DELAY_MS_MAX,
        field="cluster_delay_ms",
    ),
    _drawn_parameter(
        "mix", str, TRANSFERS, "Operations are", "kinds of operation, and the share of each", choices=MIXES
    ),
    _drawn_parameter(
        "read_modify_write",
        float,
        0.0,
        "Changes that read first, %",
        "with the mix ycsb: percent of changes that read the account first",
        most=100,
        field="modify_pct",
    ),
    _drawn_parameter(
        "bills",
        float,
        0.0,
        "Shared bills, %",
        "with the preset communities: percent of transfers that pay two or three accounts at once",
        most=100,
        field="bill_pct",
    ),
    _drawn_parameter(
        "distribution",
        str,
        UNIFORM,
        "Accounts drawn",
        "how accounts are picked: uniformly, or some more often",
        choices=DISTRIBUTIONS,
    ),
    _drawn_parameter(
        "skewness",
        float,
        SKEWNESS,
        "Zipf exponent",
        "exponent of zipf: a higher one puts more load on the most popular accounts",
        most=10,
    ),
    _drawn_parameter(
        "consistency", str, "linearizable", "Reads are", "how fresh a balance must be", choices=LEVELS
    ),
    _drawn_parameter(
        "max_age_ms",
        int,
        100,
        "Oldest balance accepted, ms",
        "the maximum staleness of a bounded read",
        least=1,
        most=3_600_000,
        field="bound_ms",
        at_site=False,
    ),
    _drawn_parameter(
        "amount",
        int,
        10,
        "Greatest amount",
        "each transfer moves a random amount from 1 to this value",
        least=1,
        most=10**9,
        field="amount_max",
    ),
    _drawn_parameter(
        "warmup",
        float,
        1.0,
        "Warm-up, seconds",
        "seconds before measuring begins",
        most=3_600,
        field="warmup_s",
    ),
    _drawn_parameter(
        "seed", int, 1, "Seed", "the same seed gives the same load", least=-(2**63), most=2**63 - 1
    ),
    _drawn_parameter(
        "transfer_seed",
        int,
        0,
        "Seed of the transfers",
        "draws new operations, among the same groups and popular accounts as the seed alone",
        most=2**63 - 1,
        zero_means="same as the main seed",
    ),
    _bank_parameter(
        "clusters",
        3,
        "Clusters",
        "clusters of the private bank, each with a share of the accounts",
        least=1,
        most=20,
    ),
    _bank_parameter(
        "nodes",
        3,
        "Nodes in each",
        "nodes of each cluster, each with a copy of its accounts",
        least=1,
        most=9,
    ),
    _bank_parameter(
        "accounts", 9_000, "Accounts", "accounts in all clusters together", least=2, most=2_000_000
    ),
    _bank_parameter(
        "balance", 100_000, "Initial balance", "initial balance of each account", least=0, most=10**12
    ),
    Parameter(
        "columns",
        str,
        "",
        "Its columns",
        "columns of the replayed file: from=nameOrig,to=nameDest,amount=amount,time=step; "
        "time=none leaves the times out",
        most=1_000,
        zero_means="recognised",
        group=FILE,
    ),
    _load_parameter(
        "speed",
        float,
        1.0,
        "Speed of the replay",
        "speed of the replay: 10 plays an hour in 6 minutes",
        least=REPLAY_SPEED_MIN,
        most=REPLAY_SPEED_MAX,
        group=FILE,
    ),
    Parameter(
        "time_format",
        str,
        "",
        "Its times are",
        "the format of the times in the replayed file",
        choices=times.FORMATS,
        zero_means="recognised",
        group=FILE,
    ),
    Parameter(
        "time_zones",
        str,
        "",
        "Its time zones",
        "offsets of the time zones in the replayed file, as in IST=+05:30,BST=+01:00",
        most=1_000,
        zero_means="recognised",
        group=FILE,
    ),
    Parameter(
        "decimal",
        str,
        "",
        "Its decimal mark",
        "decimal mark of the amounts in the replayed file",
        choices=tuple(numbers.MARKS),
        zero_means="recognised",
        group=FILE,
    ),
    Parameter(
        "zero_values",
        str,
        "",
        "Its rows of value 0",
        "whether rows of value 0, such as calls of contracts, are skipped or count as transfers of 1; "
        "skip refuses them in a file with the header time,from,to,amount, seconds and account numbers",
        choices=("skip", "count"),
        zero_means="skip",
        group=FILE,
    ),
    Parameter(
        "where",
        str,
        "",
        "Only its rows with",
        "replay only the rows with this value in this column, as in status=completed",
        most=1_000,
        zero_means="all rows",
        group=FILE,
    ),
    Parameter(
        "epochs",
        int,
        0,
        "Epochs",
        "replay the file in this many equal parts, with a redistribution between them",
        most=1_000,
        zero_means="none",
        group=EPOCHS,
    ),
    Parameter(
        "placement",
        str,
        "ours",
        "Placement",
        "what places the accounts between epochs",
        choices=("ours", "hash", "ring", "ranges", "metis", "mtkahypar"),
        group=EPOCHS,
    ),
    Parameter(
        "newcomers",
        str,
        "",
        "New accounts open",
        "where a new account opens: in its first partner's cluster, anywhere (by its name's hash or rank), "
        "or in the cluster whose initial range has its number",
        choices=("beside", "anywhere", "by-number"),
        zero_means="beside, except under hash, ring and ranges",
        group=EPOCHS,
    ),
    Parameter(
        "move_price",
        float,
        1.0,
        "Price of a move",
        "transfers across clusters that a move must save",
        most=1e6,
        group=EPOCHS,
    ),
    Parameter(
        "max_moves",
        int,
        0,
        "Most moves",
        "the most moves between two epochs; 0 means no limit",
        most=10**9,
        zero_means="no limit",
        group=EPOCHS,
    ),
    Parameter(
        "load_slack",
        float,
        5.0,
        "Load above the mean, %",
        "percent by which a plan may load a cluster above the mean",
        most=10_000,
        group=EPOCHS,
    ),
    Parameter("fade", float, 0.6, "Fading", "weight of an epoch, relative to the next", most=1, group=EPOCHS),
)
"""All parameters, in the order used by the form and the command's help.

The bounds in the ``bank`` group apply only to the site, where any visitor can start a bank. The command
accepts any valid topology size.
"""
BY_NAME: Final = {parameter.name: parameter for parameter in PARAMETERS}


def site_parameter_names(group: str) -> tuple[str, ...]:
    return tuple(parameter.name for parameter in PARAMETERS if parameter.group == group and parameter.at_site)


LABELS: Final = {
    # All options of the load, and the site's other parameters except those for reading a replayed file.
    **{
        parameter.field or parameter.name: parameter.label
        for parameter in PARAMETERS
        if parameter.field or (parameter.at_site and parameter.group != "file")
    },
    "replay": "File of transfers",
    "population": "Who pays whom",
}
ZERO_MEANINGS: Final = {
    "replay": "none",
    **{
        parameter.field: parameter.zero_means
        for parameter in PARAMETERS
        if parameter.zero_means and parameter.field
    },
}


def label(name: str) -> str:
    return LABELS.get(name, name.replace("_", " "))


def format_value(name: str, value: Any) -> str:
    if name == "engine":
        return TITLES.get(value, str(value))
    if value in (None, "", 0) and name in ZERO_MEANINGS:
        return ZERO_MEANINGS[name]
    if name == "max_moves" and value == 0:  # a run without epochs has no value
        return BY_NAME[name].zero_means
    if value in (None, ""):
        return "–"
    if isinstance(value, float):
        return f"{value:,.15g}"
    return f"{value:,}" if isinstance(value, int) else str(value)
