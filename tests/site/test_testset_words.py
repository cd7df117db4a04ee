"""What the page of a run says about a finished set."""

from types import SimpleNamespace

from bankweb.testsets import files, stills
from bankweb.testsets.words import outline, story, tally
from consensus.course.testset.parser import parse
from consensus.protocol.topology_file import generate


def test_a_set_says_where_a_majority_is_lost_and_regained_and_counts_unanswered_reads() -> None:
    rows = [f'1,"{command}",n1 n2 n4' for command in ("F(n2)", "(1,2,3)", "(1)", "R(n3)", "F(n1)")]
    (test_set,) = parse("\n".join(["Set Number,Transactions,Live Nodes", *rows]).encode())
    outcomes = ("ok", "unknown", "refused", "ok", "failed")
    results = [
        SimpleNamespace(kind=command.kind, outcome=outcome, node=command.node)
        for command, outcome in zip(test_set.commands, outcomes, strict=True)
    ]
    report = SimpleNamespace(live=test_set.live, commands=results)
    assert list(story(test_set.commands, report, generate(2, 3, 60))) == [
        "n3, n5, n6; cluster 2 has no majority",
        "n2 fails: cluster 1 has no majority",
        "1 pays 3 to 2",
        "read 1",
        "n3 recovers: cluster 1 has a majority again",
        "n1 fails",
    ]
    assert outline(report, generate(2, 3, 60))[1:3] == ({2, 3, 5, 6}, "a majority lost")
    assert tally(report) == "1 unanswered, 1 read refused"


def test_many_absent_nodes_are_counted() -> None:
    report = SimpleNamespace(live=[node for node in range(1, 26) if node % 5 > 1], commands=[])
    assert list(story([], report, generate(5, 5, 60))) == [
        "10 of 25 nodes; each cluster still has a majority"
    ]


def test_only_the_sets_of_the_course_on_its_bank_have_subjects() -> None:
    sets = parse(files.read_shipped(files.COURSE_FILE)[1])
    assert stills.is_course(sets, files.Sizes())
    assert not stills.is_course(sets, files.Sizes(balance=100))
    assert not stills.is_course(parse(files.read_shipped("one-node.csv")[1]), files.Sizes())
