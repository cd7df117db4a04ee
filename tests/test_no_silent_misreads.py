"""No reader drops or changes a value in silence, and none is slow to refuse a file beyond its limits."""

import gzip
import json

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import trace
from consensus.benchmark.ycsb_file import parse_workload
from consensus.cli import check_history as check_history_command
from consensus.course.testset import parser
from consensus.course.testset.banks import BankSize, remarks_on
from consensus.course.testset.errors import FaultError
from consensus.files import strict_json, strict_yaml
from consensus.protocol import topology_file
from consensus.redistribution.partitioner import hgr
from consensus.scenarios import parser as lessons
from consensus.scenarios.steps import ScenarioError
from consensus.simulation import schedule

DEEP = "[" * 5_000 + "]" * 5_000


@pytest.fixture
def replay(tmp_path):
    def replay(text, **options):
        (tmp_path / "in").write_text(text, encoding="utf-8")
        return trace.prepare(str(tmp_path / "in"), str(tmp_path), trace.ParseOptions(**options))

    return replay


# --- transfers ---

NOTED = "time,payer,payee,amount,note\n"


@pytest.mark.parametrize(
    ("text", "facts"),
    [
        (NOTED + '1,a,b,4,x\n2,b,c,5,"gift\n3,c,a,6,y\n', "quote in line 3 is never closed"),
        (NOTED + '1,a,b,4,"gift', "quote in line 2 is never closed"),
        (NOTED + '1,a,b,4,"gift\n2,b,c,5,x\n3,c,a,6,"loan\n4,a,c,7,y\n', "quote in line 2 is not closed"),
        (NOTED + '1,a,b,4,"gift\n' + "2,b,c,5,x\n" * 3_000, "quote in line 2 is never closed"),
        (NOTED.replace("note", '"note') + "2,b,c,5,x\n" * 60, "quote in line 1 is never closed"),
        ("time,from,to,amount\n0,1,2,9\n1,2,3,4,500\n", "line 3: has 5 cells, the header 4"),
        ("time,from,to,amount,\n0,1,2,9,\n1,2,3,4,500\n", "line 3: has 5 cells, the header 4"),
        (NOTED + "1,a,b,4,x\n2,b,c,4,500,x\n", "line 3: has 6 cells, the header 5"),
        (NOTED + "1,a,b,4,\n2,b,c,4,500,\n", "line 3: has 6 cells, the header 5"),
        ("time;payer;payee;amount\n1;a;b;4;5\n", "line 2: has 5 cells"),
        ("time,from,to,amount\n0,1,2,1e30\n", "line 2"),
        (NOTED + f"1,a,{'b' * 70_000},4,x\n", "line 2: cell 3 .* 65,536"),
        ("time,from,to,amount" + ",x" * 3_000 + "\n0,1,2,3\n", "2,000 columns"),
        ('{"time":0,"from":1,"to":2,"amount":3,"x":' + DEEP + "}\n", "line 1 .* 64 levels"),
        ('{"time":0,"from":1,"to":2,"amount":3,"amount":4}\n', "line 1 .* 'amount' appears twice"),
        ('{"time":0,"from":1,"to":2,"amount":3}\n{"time":0,"from":1,"to":1,"amount":3}\n', "line 2: "),
    ],
    ids=lambda text: text[-30:],
)
def test_transfers_are_refused(replay, text, facts):
    with pytest.raises(LoadError, match=facts):
        replay(text)


@pytest.mark.parametrize(
    "text",
    [
        "time,from,to,amount\n0,1,2,4,\n1,2,3,5,,\n",
        "time,from,to,amount,fee\n0,1,2,4,1,\n1,2,3,5,1,\n",
        "time,from,to,amount,\n0,1,2,4,a note\n1,2,3,5,\n",
        NOTED + '1,a,b,4,"two\n""lines"""\n2,b,c,5,5" disk\n',
        NOTED + '1,a,b,4,5" disk\u2028more\n2,b,c,5,x\n',
        NOTED + "1,a,b,4,x\n2,b,c,5,x\nMade by Ann, Bob, Cy, Di, Ed, and Flo\n",
        '{"ts":0,"src":"a","dst":"b","amount":4}\n\n{ "amount":5,"ts":1,"src":"b","dst":"c"}\n',
    ],
)
def test_harmless_oddities_of_transfers_are_read(replay, text):
    read = replay(text)
    assert (read.first, read.left_out) == ([(1, 2, 4), (2, 3, 5)], int("Made by" in text))


def test_quoted_cell_across_blocks_beside_a_quote_inside_a_cell(replay):
    rows = '1,a,b,4,5" disk\n' + "1,a,b,4,x\n" * 997 + '2,b,c,5,"one\n3,c,a,6,two"\n4,a,c,7,x\n'
    assert replay(NOTED + rows).transfers == 1_000


def test_key_that_the_first_object_lacks_is_not_dropped(replay):
    read = replay('{"ts":0,"src":"a","dst":"b"}\n{"ts":1,"src":"b","dst":"c","amount":1.125}\n')
    assert (read.first, read.power, read.left_out) == ([(1, 2, 1_125)], 3, 1)


@pytest.mark.parametrize(
    ("name", "accounts"),
    [
        ("0xAb" + "0f" * 19, 2),
        ("0XAB", 2),
        ("6F9619FF-8B86-D011-B42D-00C04FC964FF", 2),
        ("Abe", 3),
        ("1Zz" * 11, 3),
    ],
)
def test_case_counts_except_in_hexadecimal_names(replay, name, accounts):
    assert replay(f"{NOTED}1,{name},x,4,\n2,x,{name.lower()},5,\n").accounts == accounts


@pytest.mark.parametrize(
    ("first", "last", "seconds"),
    [
        ("31 Jan 2024 11:00 AM", "31 Jan 2024 1:00 PM", 7_200),
        ("31/01/2024 1:00:00.25", "31/01/2024 1:00:00.75", 0.5),
    ],
)
def test_no_part_of_a_time_is_dropped(replay, first, last, seconds):
    assert replay(f"{NOTED}{first},a,b,4,\n{last},b,c,5,\n").length_s == seconds


# --- property files ---


def test_property_without_effect_is_named():
    others = ["fieldcount", "insertcount", "insertorder", "readallfields", "fieldlengthdistribution"]
    text = "recordcount=50\nupdateproprotion=1\nthreadcount=2\nthreadcount=3\ntarget\n"
    workload = parse_workload(text + "".join(f"{name}=1\n" for name in others))
    (misspelt,) = workload.impossible
    assert "updateproprotion" in misspelt and "updateproportion" in misspelt
    assert workload.ignored == [*others, "threadcount=2", "target="]
    assert workload.options["clients"] == 3


# --- YAML ---

TOPOLOGY = "initial_balance: {}\nclusters: [{{id: 1, first_account: 1, last_account: 9, nodes: [{}]}}]"
NODE = "{id: 1, host: a, port: 9001}"
LESSON = "title: T\nabout: A\nsteps:\n- caption: {}\n  transfer: {{from: {}, to: 2, amount: 1}}\n"
DOUBLING = "[&a0 [x, x], " + ", ".join(f"&a{n + 1} [*a{n}, *a{n}]" for n in range(25)) + "]"


@pytest.mark.parametrize(("text", "number"), [("0017", 17), ("089", 89), ("0x11", 17), ("1_000", 1_000)])
def test_yaml_numbers_are_decimal(text, number):
    assert topology_file.parse(TOPOLOGY.format(text, NODE)).initial_balance == number
    assert strict_yaml.load(f"[{text}, '{text}']")[0] == [number, text]


def test_lesson_has_no_octal_and_no_sexagesimal():
    step = msgspec.to_builtins(lessons.parse(LESSON.format("12:30", "0017").encode(), "l").steps[0])
    assert (step["caption"], step["transfer"]["from"]) == ("12:30", 17)


@pytest.mark.parametrize(
    ("value", "facts"),
    [
        (DOUBLING, "aliases"),
        (f"[&a {'x' * 20_000}{', *a' * 100}]", "aliases"),
        ("&a [*a]", "alias"),
        ("[&a0 [], " + ", ".join(f"&a{n + 1} [*a{n}]" for n in range(40)) + "]", "32 levels|aliases"),
        ("[" * 40 + "]" * 40, "32 levels"),
        ("0x" + "f" * 5_000, "100 digits"),
        ("!!bool maybe", "maybe"),
        ("!!timestamp soon", "soon"),
        ("{1: a, 01: b}", "twice|once"),
        ("1:30", "1:30|got text"),
    ],
    ids=lambda text: text[:20],
)
def test_yaml_is_refused(value, facts):
    with pytest.raises(topology_file.TopologyError, match=facts):
        topology_file.parse(TOPOLOGY.format(value, NODE))
    with pytest.raises(ScenarioError, match=facts):
        lessons.parse(LESSON.format("c", value).encode(), "l")


def test_topology_may_use_aliases():
    nodes = "{id: 1, host: &host a, port: 9001}, {id: 2, host: *host, port: 9002}"
    assert topology_file.parse(TOPOLOGY.format(1, nodes)).nodes[2].host == "a"


# --- JSON ---


@settings(max_examples=30)
@given(st.integers(60, 68), st.text('[]{}"\\a'))
def test_nesting_is_counted_outside_strings(levels, text):
    value = text
    for level in range(levels):
        value = [text, value] if level % 2 else {text: value}
    assert strict_json.is_nested_too_deeply(json.dumps(value).encode()) == (levels > strict_json.NESTING_MAX)


@pytest.mark.parametrize(
    ("line", "facts"),
    [
        (b'{"positions":[{"x":' + DEEP.encode() + b"}]}", "64 levels"),
        (b'{"accounts":{"1":{"version":0,"balance":1},"1":{"version":0,"balance":2}}}', "'1' appears twice"),
        (b'{"process":"\xe9"}', "UTF-8"),
    ],
    ids=["deep", "twice", "cp1252"],
)
def test_history_and_schedule_are_refused(tmp_path, capsys, line, facts):
    path = tmp_path / "file"
    path.write_bytes(line)
    assert check_history_command.main({"file": path, "json": False}) == 2
    assert facts in capsys.readouterr().err
    with pytest.raises(schedule.ScheduleError):
        schedule.load(path)


# --- hypergraphs ---


def test_hypergraph_is_refused_by_its_header_or_its_unpacked_size(monkeypatch):
    with pytest.raises(hgr.HmetisError, match="10,000,001 vertices; the limit is 10,000,000"):
        hgr.parse(b"1 10000001\n1 2\n", "g")
    monkeypatch.setattr(hgr, "TEXT_BYTES_MAX", 1 << 20)
    with pytest.raises(hgr.HmetisError, match="1 MB"):
        hgr.parse(gzip.compress(b" " * (2 << 20)), "g")


# --- test sets ---

LIVE = '"[S1, S2, S3, S4, S5, S7, S8]"'


@pytest.mark.parametrize(
    "text",
    [
        f'1,"(4, 5, 6)",{LIVE},"[S1, S4]","[S2]"\n',
        f'1,"(4, 5, 6)",{LIVE},S1,[]\n',
        f'Set,Transactions,Live Servers\n1,"(4, 5, 6)",{LIVE},"[S1, S4]","[S2]"\n',
        f'1,"(4, 5, 6)",{LIVE},[S1]\n' + ",(4),,\n" * 500 + f"2,(4),{LIVE},[S1],[S2]\n",
        f'Set,Transactions,Live Servers,Contact Servers\n1,"(4, 5, 6)",{LIVE},"[S1, S4]","[S2]"\n',
    ],
    ids=range(5),
)
def test_leaders_and_a_further_list_are_the_byzantine_form(text):
    with pytest.raises(FaultError, match="Byzantine"):
        parser.parse(text.encode())


@pytest.mark.parametrize("live", ["n1,n2", "n1,n2,n3", f"{LIVE},S1,S4,S7"])
def test_live_nodes_without_quotes_are_not_taken_for_leaders(live):
    with pytest.raises(FaultError, match="quotes or brackets"):
        parser.parse(f'1,"(4, 5, 6)",{live}\n'.encode())


@pytest.mark.parametrize(
    ("leaders", "unused"), [("S1", ""), ('"S1, S4"', ""), ("S2", "n2"), ("[S1, S5]", "n5")]
)
def test_leaders_need_no_brackets_and_get_a_remark_if_others_lead(leaders, unused):
    (test_set,) = parser.parse(f'1,"(4, 5, 6)",{LIVE},{leaders}\n'.encode())
    assert test_set.live == (1, 2, 3, 4, 5, 7, 8)
    assert [unused in remark for remark in remarks_on(test_set, BankSize(3, 3), 9_000)] == [True] * bool(
        unused
    )


@pytest.mark.parametrize(
    ("highest", "accounts", "meant"),
    [
        (3_000, 9_000, 3_000),
        (1_001, 9_000, 3_000),
        (250, 9_000, 300),
        (3_001, 9_000, 0),
        (3_000, 3_000, 0),
        (9, 9_000, 0),
    ],
)
def test_file_for_a_smaller_bank_gets_a_remark(highest, accounts, meant):
    first_set, _ = parser.parse(f"1,(1),{LIVE}\n2,({highest}),{LIVE}\n".encode())
    remarks = remarks_on(first_set, BankSize(3, 3), accounts)
    assert [f"--accounts {meant} " in remark for remark in remarks] == [True] * bool(meant)
