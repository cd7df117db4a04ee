"""A replay takes no transfer for its header, and loses no time zone."""

import os
import subprocess
import sys

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import trace
from consensus.cli.bench.replay import describe_reading

RENT = "rent from January to February"


@pytest.fixture
def replay(tmp_path):
    def replay(*lines, **parameters):
        (tmp_path / "in").write_text("\n".join(lines) + "\n", encoding="utf-8")
        return trace.prepare(str(tmp_path / "in"), str(tmp_path), trace.ParseOptions.of(parameters))

    return replay


@pytest.mark.parametrize(
    "lines",
    [
        *([mark.join((payer, "2", "5", RENT)) for payer in "134"] for mark in ",;\t| "),
        ["wer,wem,wofür", f"ann,bob,{RENT}", "bob,cy,a gift for the wedding"],
        ["ann,bob,5", "Original Foods,Target,6", "bob,cy,7"],
        ["customer,merchant,5", "bob,cy,7"],
        ["ann,bob,x", "Original Foods,Target,y", "bob,cy,z"],
        ["ann,bob,5,the rent", "bob,cy,7,the rent"],
    ],
)
def test_transfer_is_no_header(replay, lines):
    with pytest.raises(LoadError, match="--columns"):
        replay(*lines)
    assert replay(*lines, columns="from=1,to=2").transfers == len(lines) - lines[0].startswith("wer")


@pytest.mark.parametrize("title", ["", "Amount by date from here to there"])
@pytest.mark.parametrize("memo", [RENT, "the amount due from that date to May", "update"])
def test_memo_or_title_does_not_replace_the_header(replay, title, memo):
    read = replay(title, "from,to,amount,memo", f"2,1,5,{memo}", f"3,4,6,{memo}")
    assert read.first == [(2, 1, 5), (3, 4, 6)]


def test_numbered_columns_are_not_looked_up_in_a_transfer(replay):
    read = replay("2,1,5,rent", "3,4,6,update", columns="from=1,to=2,amount=3")
    assert read.first == [(2, 1, 5), (3, 4, 6)]
    assert replay("a,b,2024-01-01", "c,d,2024-01-02", columns="from=1,to=2,time=3").transfers == 2


def test_columns_without_a_header_are_offered_by_number(replay):
    with pytest.raises(LoadError) as refusal:
        replay(f"7,1,5,{RENT}")
    assert refusal.value.names == ["1", "2", "3", "4"]


def test_header_may_have_a_number(replay):
    assert replay("from,to,amount,2024", "a,b,5,1").transfers == 1
    assert replay("from,to,2024", "a,b,5", columns="from=from,to=to").transfers == 1


def test_mistyped_column_is_refused(replay):
    with pytest.raises(LoadError, match="amount=summ"):
        replay("a,b,sum", "1,2,5", columns="from=a,to=b,amount=summ")


def timed(*times):
    return "payer;payee;amount;time", *(f"a;b;1;{time}" for time in times)


@pytest.mark.parametrize(
    "time",
    [
        "31 Mar 2024 14:00:07 CEST",
        "31 Mar 2024 14:00:07 (CEST)",
        "31 Mar 2024 14.00.07 CEST",
        "31 Mar 2024 2:00:07 PM CEST",
        "31 Mar 2024 2:00:07 p.m. +0200",
        "31 Mar 2024 14:00:07 +02:00",
        "31 Mar 2024 14:00:07 +02",
        "31 Mar 2024 08:30:07 UTC-3:30",
        "31 Mar 2024 08:00:07 EDT",
        "Sun Mar 31 14:00:07 CEST 2024",
        "Sun Mar 31 14:00:07 2024 +0200",
        "Sun Mar 31 2024 14:00:07 GMT+0200 (Central European Summer Time)",
        "2024-03-31 14:00:07 CEST",
        "2024-03-31 14:00:07.000 +0200 CEST",
        "2024-03-31T12:00:07Z",
        "31.03.2024 14:00:07 +02:00",
    ],
)
def test_zone_counts(replay, time):
    assert replay(*timed(time, "2024-03-31 12:00:00")).length_s == pytest.approx(7, abs=1)


def test_zone_counts_in_a_column_of_times_of_day(replay):
    rows = "a,b,2024-03-31,01:59:58 CET", "a,b,2024-03-31,03:00:05 CEST"
    assert replay("payer,payee,date,time", *rows).length_s == pytest.approx(7, abs=1)


def test_unknown_zone_is_refused_if_it_matters(replay):
    lines = timed("31 Mar 2024 17:30:07 IST", "2024-03-31 12:00:00")
    with pytest.raises(LoadError, match=r"line \d.*IST.*--time-zones"):
        replay(*lines)
    assert replay(*lines, time_zones="BST=+1, IST=+05:30").length_s == pytest.approx(7, abs=1)
    with pytest.raises(LoadError, match="time-zones: 'IST=India'"):
        replay(*lines, time_zones="IST=India")
    assert replay(*timed("31 Mar 2024 17:30:07 IST", "31 Mar 2024 17:30:00 IST")).transfers == 2
    with pytest.raises(LoadError, match=r"ET.*--time-zones"):
        replay(*timed("31 Mar 2024 01:00 Europe/Berlin", "31 Mar 2024 03:00 ET"))


@pytest.mark.parametrize(
    "later",
    ["31 Mar 2024 03:00:05 Europe/Berlin", "2024-03-30 21:00:05 America/New_York", "2024-03-31 01:00:05"],
)
def test_zone_of_a_region_follows_its_clocks(replay, later):
    read = replay(*timed("31 Mar 2024 01:59:58 Europe/Berlin", later))
    assert (read.length_s, read.ignored_zone) == (pytest.approx(7, abs=1), "")


def test_zone_of_a_region_is_known_on_a_system_without_time_zones():
    """The package tzdata then has them."""
    program = "from consensus.benchmark.replay.zones import Zones; print(Zones().offset_s('ASIA/TOKYO', 0))"
    environment = os.environ | {"PYTHONTZPATH": ""}
    assert int(subprocess.check_output([sys.executable, "-c", program], env=environment)) == 9 * 3_600


@pytest.mark.parametrize(
    ("lines", "zone"),
    [
        (timed("Jan 1, 2024 13:45:00 ET", "Jan 1, 2024 13:45:07 ET"), "ET"),
        (["payer,payee,date,time", *(f"a,b,2024-01-01,13:45:0{s} Europe/Berlin" for s in "07")], "BERLIN"),
    ],
)
def test_only_zone_of_a_file_is_ignored_with_a_notice(replay, lines, zone):
    read = replay(*lines)
    assert read.length_s == pytest.approx(7, abs=1) and zone in "".join(describe_reading(read))


def test_impossible_date_does_not_become_another(replay):
    assert replay(*timed("1 Feb 2024 10:00", "31 Feb 2024 10:00", "1 Feb 2024 27:00")).left_out == 2


@pytest.mark.parametrize(
    ("header", "form"),
    [
        ("time", "23.01.2027 09:26:{}"),
        ("time", "2027-01-23 09:26:{}"),
        ("time", "23.01.2027 9:26:{} CET"),
        ("time", "23 Jan 2027 09:26:{}"),
        ("date;time", "23.01.2027;09:26:{}"),
    ],
)
@pytest.mark.parametrize("mark", ",.")
def test_milliseconds_are_no_zone(replay, header, form, mark):
    rows = (f"{form.format(f'1{n}{mark}{111 * n}')};{n};{n + 1};5" for n in range(1, 7))
    read = replay(f"{header};sender;receiver;amount", *rows)
    assert (read.transfers, read.ignored_zone) == (6, "")
    assert read.length_s == pytest.approx(5 * 1.111, abs=0.001)


@pytest.mark.parametrize("mark", "%#")
@pytest.mark.parametrize(
    ("lines", "columns"),
    [
        (["% name: toy", "% year: 2026", "% kind: directed", "1 2", "2 3", "3 1"], "from=1,to=2"),
        (["% from to", "% from to", "1 2", "% the rest", "2 3", "3 1"], ""),
        (["% name, toy", "% kind, directed", "1,2", "%7,8", "2,3", "3,1"], "from=1,to=2"),
        (["% name, toy", "1,2,5", "%7,8,9", "2,3,4", "3,1,6"], "from=1,to=2,amount=3"),
        (["%name,toy", "%kind,directed", "1,2", "2,3", "3,1"], "from=1,to=2"),
        (["% name, toy", "1,2,5", "2,3,4", "3,1,6"], "from=1,to=2"),
        (["% friends", "% directed", "ann bob", "% more", "bob cy", "cy ann"], "from=1,to=2"),
        (["% name, toy", "% kind, directed", "ann,bob", "bob,cy", "cy,ann"], "from=1,to=2"),
        (["%% name, toy", "ann,bob", "%% part, two", "bob,cy", "cy,ann"], "from=1,to=2"),
        (["% exported today, by bank", "payer,payee", "ann,bob", "bob,cy", "cy,ann"], "from=1,to=2"),
        (["% from,to", "1,2", "%7,8", "2,3", "3,1"], "from=1,to=2"),
    ],
)
def test_comments_of_a_list_are_not_paid(replay, lines, columns, mark):
    read = replay(*(line.replace("%", mark) for line in lines), columns=columns)
    assert [transfer[:2] for transfer in read.first] == [(1, 2), (2, 3), (3, 1)]
    assert (read.transfers, read.left_out) == (3, 0)


@pytest.mark.parametrize(
    ("lines", "columns"),
    [
        (["#1,#2,5", "#2,#3,4", "#3,#1,6"], "from=1,to=2,amount=3"),
        (["memo,from,to", "# 1,ann,bob", "# 2,bob,cy", "x,cy,ann"], ""),
        (["from,to", "% Arabica,bob", "# 12,cy", "bob,cy"], ""),
        (["#7,ann,bob,5", "2,bob,cy,6", "#8,cy,ann,7"], "from=2,to=3,amount=4"),
    ],
)
def test_rows_may_begin_like_comments(replay, lines, columns):
    assert replay(*lines, columns=columns).transfers == 3


@pytest.mark.parametrize(
    ("lines", "columns", "hours"),
    [
        (["#,a,b,c,hour", "1,1,2,5,1", "2,2,3,6,2", "3,3,1,7,3"], "from=2,to=3,amount=4,time=5", 2),
        (["# a,b,c,day", "1,2,5,1", "2,3,6,2", "3,1,7,3"], "from=1,to=2,amount=3,time=4", 48),
        (["# my toy data set", "src dst amt day", "1 2 5 1", "2 3 6 3"], "from=1,to=2,amount=3,time=4", 48),
        (["# a b c day", "1 2 5 1", "2 3 6 2", "3 1 7 3"], "from=1,to=2,amount=3,time=4", 48),
    ],
)
def test_header_that_begins_like_a_comment_gives_the_unit_of_time(replay, lines, columns, hours):
    assert replay(*lines, columns=columns).length_s == hours * 3_600


@pytest.mark.parametrize("columns", ["", "from=1,to=2"])
def test_size_of_a_matrix_is_not_paid(replay, columns):
    banner = "%%MatrixMarket matrix coordinate integer general"
    read = replay(banner, "3 4 3", "1 2 5", "2 3 6", "3 1 7", columns=columns)
    assert (read.transfers, read.left_out) == (3, 0)


@pytest.mark.parametrize(
    ("values", "options", "has_notice"),
    [
        ((2, 2, 9), {}, True),
        ((0, 2, 9), {}, False),
        ((1_700_000_001, 1_700_000_002, 1_700_000_003), {}, False),
        ((2, 2, 9), {"columns": "from=1,to=2,time=3"}, False),
        ((2, 2, 9), {"time_format": "hours"}, False),
    ],
)
def test_sorted_third_column_is_read_as_times_with_a_notice_if_they_may_be_amounts(
    replay, values, options, has_notice
):
    read = replay(*(f"{n},{n + 1},{value}" for n, value in enumerate(values, 1)), **options)
    assert read.columns["time"] == "3"
    assert ("--columns from=1,to=2,amount=3" in "".join(describe_reading(read))) == has_notice


def test_graph_in_another_format_is_named(replay):
    with pytest.raises(LoadError, match="Matrix Market"):
        replay("%%MatrixMarket matrix coordinate pattern symmetric", "3 3 2", "2 1", "3 1")


@pytest.mark.parametrize("header", ["", "sender,receiver,amount", "(from, to, money)"])
@pytest.mark.parametrize("row", ["(1,2,5)", "(A, B, 5)", "transfer(1, 2, 5)", '"(1,2,5)"', "(1;2;5)"])
def test_commands_in_brackets_are_refused_as_such(replay, header, row):
    with pytest.raises(LoadError, match="line 2 is a command in brackets"):
        replay(header, row, row)


@pytest.mark.parametrize(
    "lines", [["1 2 5", "2 3 4"], ["# rent, food", "1,2,5", "2,3,4"], ["// a", "A B 5", "B C 4"]]
)
def test_the_advice_for_three_bare_columns_reads_them(replay, lines):
    with pytest.raises(LoadError, match="--columns") as refusal:
        replay(*lines)
    assert replay(*lines, columns=str(refusal.value).split()[-1]).first == [(1, 2, 5), (2, 3, 4)]


def test_a_comment_that_names_columns_gives_way_to_the_header_below(replay):
    assert replay("# amount, from, to", "from,to,amount", "1,2,5").first == [(1, 2, 5)]


def test_a_zero_in_the_own_format_is_refused_with_its_remedy(replay):
    lines = "time,from,to,amount", "0,1,2,3", "1,1,2,0"
    with pytest.raises(LoadError, match="skips no row, but --zero-values count"):
        replay(*lines)
    assert replay(*lines, zero_values="count").first == [(1, 2, 3), (1, 2, 1)]
