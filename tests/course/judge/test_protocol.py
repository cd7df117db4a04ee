"""The judge accepts answers as the JSON libraries of various languages write them.

Some libraries write a whole number as ``8.0``, or an empty field as ``null``.
"""

import pytest

from consensus.course.judge.protocol import MALFORMED, Head, decode, read_reply


@pytest.mark.parametrize(
    ("op", "line", "expected_fields"),
    [
        ("balance", '{"id":2.0,"ok":true,"balance":8.0}', {"balance": 8}),
        ("balance", '{"id":2,"ok":true,"error":null,"text":null,"balance":8}', {"balance": 8}),
        ("reset", '{"id":2,"ok":true,"pids":null}', {"pids": []}),
        ("transfer", '{"id":2,"ok":true,"result":"committed","reason":null}', {"result": "committed"}),
        ("print_balance", '{"id":2.0,"ok":true,"nodes":{"1":8.0}}', {"nodes": {1: 8}}),
        ("print_db", '{"id":2,"ok":true,"nodes":null}', {"nodes": {}}),
        ("print_db", '{"id":2,"ok":true,"nodes":{"1":null,"2":{"21":8.0}}}', {"nodes": {1: {}, 2: {21: 8}}}),
        ("print_view", '{"id":2,"ok":true,"views":null}', {"views": []}),
    ],
)
def test_whole_floats_and_null_optional_fields_are_accepted(
    op: str, line: str, expected_fields: dict[str, object]
) -> None:
    head = decode(line.encode(), Head)
    reply = read_reply(op, line.encode(), head)
    assert (head.id, head.ok, reply.error) == (2, True, "")
    assert {name: getattr(reply.value, name) for name in expected_fields} == expected_fields


@pytest.mark.parametrize(
    ("line", "expected_message"),
    [
        ('{"id":2,"ok":true}', "missing required field `balance`"),
        ('{"id":2,"ok":true,"balance":null}', "missing required field `balance`"),
        ('{"id":2,"ok":true,"balance":8.5}', "Expected `int`, got `float`"),
        ('{"id":2,"ok":true,"balance":"8"}', "Expected `int`, got `str`"),
    ],
)
def test_missing_or_non_integer_balance_is_malformed(line: str, expected_message: str) -> None:
    reply = read_reply("balance", line.encode(), decode(line.encode(), Head))
    assert reply.error == MALFORMED and expected_message in reply.text
