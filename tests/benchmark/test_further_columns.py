"""What a replay says of the columns that it does not read, and how it keeps only some rows."""

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import trace
from consensus.cli.bench import replay as bench_replay
from consensus.protocol.topology_file import generate

EXPORT = [
    "Reference,from,to,amount,Currency,Status",
    "R1,1,2,5,EUR,paid",
    "R2,2,3,6,USD,cancelled",
    "",
    "R1,1,2,5,EUR,paid",
    'R3,3,4,7,EUR," Paid"',
    "R4,4,,8,GBP,failed",
]


@pytest.fixture
def replay(tmp_path):
    def replay(*lines, **parameters):
        (tmp_path / "in").write_text("\n".join(lines) + "\n", encoding="utf-8")
        return trace.prepare(str(tmp_path / "in"), str(tmp_path), trace.ParseOptions.of(parameters))

    return replay


def described(read):
    return "\n".join(bench_replay.describe_reading(read))


@pytest.mark.parametrize("has_small_blocks", [False, True])
def test_statuses_currencies_and_copies_of_the_replayed_rows_are_named(replay, monkeypatch, has_small_blocks):
    if has_small_blocks:
        monkeypatch.setattr("consensus.benchmark.replay.table.SAMPLE_LINES", 2)
        monkeypatch.setattr(trace, "BLOCK_CHARS", 1)
    read = replay(*EXPORT)
    assert read.transfers == 4
    for fact in (
        "3 'EUR', 1 'USD'.",
        "2 'paid', 1 'cancelled', 1 'Paid'.",
        "Line 5 is an exact copy",
        "--where",
    ):
        assert fact in described(read)


def test_currencies_beside_the_amounts_are_named(replay):
    assert "2 '€', 1 'USD'" in described(replay("from,to,amount", "a,b,€5", "b,c,6 USD", "c,a,7 €"))
    assert not replay("from,to,amount,memo", "a,b,€5,rent", "a,b,€5,rent").remarks


@pytest.mark.parametrize("where", ["Status=paid", " status = PAID ", "6=paid"])
def test_only_the_rows_with_a_value_are_kept(replay, monkeypatch, where):
    monkeypatch.setattr("consensus.benchmark.replay.table.SAMPLE_LINES", 2)
    monkeypatch.setattr(trace, "BLOCK_CHARS", 1)
    read = replay(*EXPORT, where=where)
    assert (read.first, read.left_out) == ([(1, 2, 5), (1, 2, 5), (3, 4, 7)], 0)
    assert ["Line 5" in remark for remark in read.remarks] == [True]


def test_kept_rows_stay_in_the_own_format_and_keep_their_lines(replay):
    lines = ["time,from,to,amount,kind", "0,1,2,x,b", "1,9001,2,5,a", "2,3,4,6,"]
    assert replay(*lines, where="kind=a").first == [(9001, 2, 5)]
    assert replay(*lines, where="kind=").first == [(3, 4, 6)]
    with pytest.raises(LoadError, match="line 5"):
        replay(*lines, "3,1,2,y,a", where="kind=a")
    with pytest.raises(LoadError, match="line 5: has 6 cells"):
        replay(*lines, "3,1,2,1,200,a", where="kind=a")


@pytest.mark.parametrize(
    ("where", "cause"), [("paid", "COLUMN=VALUE"), ("state=paid", "no such column"), ("Status=x", "no row")]
)
def test_a_choice_that_keeps_nothing_is_refused(replay, where, cause):
    with pytest.raises(LoadError, match=f"^where: .*{cause}"):
        replay(*EXPORT, where=where)


@pytest.mark.parametrize("times", [("2027-01-04 15:12", "2027-01-04 09:00"), ("1798000500", "1798000000")])
def test_a_column_that_looks_like_times_is_named_with_its_option(replay, times):
    lines = ["from,to,amount,Created (local)", f"1,2,5,{times[0]}", f"3,4,6,{times[1]}"]
    assert "--columns 'time=Created (local)'" in described(replay(*lines))
    assert replay(*lines, columns="time=Created (local)").first == [(3, 4, 6), (1, 2, 5)]
    assert not replay(*lines, columns="time=none").like_times


def test_times_of_day_are_read_or_left_out(replay):
    lines = ["time,from,to,amount", "15:12,1,2,5", "9:05:30 AM,3,4,6"]
    read = replay(*lines)
    assert (read.first, read.length_s) == ([(3, 4, 6), (1, 2, 5)], 6 * 3_600 + 390)
    assert "--columns time=none" in described(read)
    assert replay(*lines, columns="time=none").first == [(1, 2, 5), (3, 4, 6)]
    with pytest.raises(LoadError, match="--columns time=none"):
        replay("time,from,to", "noon,a,b")


@pytest.mark.parametrize(
    ("header", "columns"),
    [
        ("Debtor Name,Debtor IBAN,Creditor Name,Creditor IBAN", ("Debtor IBAN", "Creditor IBAN")),
        ("remitter,beneficiary_country,beneficiary,memo", ("remitter", "beneficiary")),
        ("remitter,Sender Name,beneficiary,payee", ("Sender Name", "payee")),
    ],
)
def test_rarer_headings_count_only_where_no_other_does(replay, header, columns):
    read = replay(header, "a,b,c,d")
    assert (read.columns["from"], read.columns["to"]) == columns


@pytest.mark.parametrize(("accounts", "fact"), [(300, "cluster 1 has 98 %"), (102, None)])
async def test_names_that_crowd_a_cluster_are_named_with_what_helps(replay, capsys, accounts, fact):
    read = replay("from,to", *(f"c{number},c{(number + 1) % 102}" for number in range(102)))
    remark = await bench_replay.warn_of_crowding(read, generate(3, 1, accounts=accounts), None)
    assert (fact in remark and "--epochs" in capsys.readouterr().err) if fact else not remark


@pytest.mark.parametrize("comment", ["# Salaries from head office to staff", "# paid from HQ, in time"])
@pytest.mark.parametrize("separator", ",;\t")
def test_a_comment_above_bare_rows_gets_a_remedy_that_works(replay, comment, separator):
    lines = [comment, *(row.replace(",", separator) for row in ("210,211,1", "210,212,2"))]
    with pytest.raises(LoadError, match="--columns from=1,to=2,amount=3"):
        replay(*lines)
    assert replay(*lines, columns="from=1,to=2,amount=3").first == [(210, 211, 1), (210, 212, 2)]
