"""A file with only commands, or only a table of transfers, is one set in which all nodes are live."""

import pytest

from consensus.course.testset.banks import BankSize, on_their_banks
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import COMMANDS_MAX, parse


@pytest.mark.parametrize(
    "text",
    [
        "(1,2,5)\n(2,3,4)\n",
        '"(1, 2, 5)"\r\n"(2, 3, 4)"',
        "Transactions\n(1,2,5),\n\n(2,3,4),\n",
        "Test 3 (spring), 2027\n(sender, receiver, amount)\n(1,2,5) # rent, March\n# (9,9,9)\n(2,3,4)\n",
        '"(1","2","5)"\n"(2","3","4)"\n',
        ";(1;2;5);\n;(2;3;4);\n",
        "(1\t2\t5)\n(2\t3\t4)\n",
        "[(1,2,5), (2,3,4)]\n",
        "from,to,amount\n1,2,5\n2,3,4\n",
        "id;amount;to;from\n7;5;2;1\n8;4;3;2\n",
        "1,2,5\n2,3,4\n",
    ],
)
def test_a_plain_list_is_one_set(text):
    [test_set] = parse(text.encode())
    assert [(*each.accounts, each.amount) for each in test_set.commands] == [(1, 2, 5), (2, 3, 4)]
    assert (test_set.number, test_set.all_live) == (1, True)


@pytest.mark.parametrize(
    ("text", "default_size", "node_count"),
    [
        ("(1,2,5)\n(2)\n", BankSize(3, 3), 9),
        ("(1,2,5)\n", BankSize(1, 1), 1),
        ("(1,2,5)\n", BankSize(5, 5), 25),
        ("(A,B,5)\n", BankSize(3, 3), 5),
        ("F(n12)\n(1,2,5)\n", BankSize(3, 3), 12),
    ],
)
def test_all_nodes_of_its_bank_are_live(text, default_size, node_count):
    [test_set] = on_their_banks(parse(text.encode()), default_size)
    assert test_set.live == tuple(range(1, node_count + 1))


@pytest.mark.parametrize("first", ["-7", "LF", "crash n3", "(A)"])
def test_a_first_command_without_numbers_in_brackets_is_no_title(first):
    [test_set] = parse(f"{first}\nF(n1)\n".encode())
    assert [each.line for each in test_set.commands] == [1, 2]


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        ("(1,2,5)\n(2,3)\n", 2, "three numbers"),
        ("(1,2,x)\n(2,3,4)\n", 1, "amount"),
        ("(1,2,5)\nSet 2\n(2,3,4)\n", 2, "not a command"),
        ("1,2,5)\n(2,3,4)\n", 1, "lacks the column"),
        ("from,to,amount\n1,2,5\n2,3,4.5\n", 3, "amount: must be a whole number"),
        ("from,to,price\n1,2,5\n", 1, "needs one column 'amount'"),
        ("Set,from,to,amount\n1,1,2,5\n2,2,3,4\n", 1, "lacks the column"),
        ("(1,2,5)\n" * (COMMANDS_MAX + 1), COMMANDS_MAX + 1, "more than"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_no_faulty_line_is_left_out(text, line, cause):
    with pytest.raises(FaultError, match=cause) as refusal:
        parse(text.encode())
    assert refusal.value.line == line
