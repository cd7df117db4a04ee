"""One table of parameters: command, form, REST and schema agree on names, types and bounds."""

from __future__ import annotations

import msgspec
import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.parameters import PARAMETERS, Parameter
from consensus.benchmark.words import format_value
from tests.benchmark.test_command import parsed

NUMBERS = [one for one in PARAMETERS if one.is_number]
SHARED = [one for one in NUMBERS if one.at_site]


def within(parameter: Parameter, value: float) -> bool:
    """Whether the load takes a value, whatever it depends on otherwise."""
    clients = {"clients": 10_000} if parameter.name in ("connections", "generators") else {}
    load = msgspec.structs.replace(BenchOptions(), **{**clients, parameter.field: value})
    try:
        load.check()
    except LoadError as error:
        return not str(error).startswith(f"{parameter.flag[2:]}: must be ")
    return True


@pytest.mark.parametrize("parameter", [one for one in NUMBERS if one.field], ids=lambda one: one.name)
def test_a_load_keeps_to_the_bounds(parameter: Parameter) -> None:
    step = 1 if parameter.kind is int else 0.01
    assert within(parameter, parameter.least) and within(parameter, parameter.most)
    assert not within(parameter, parameter.least - step) and not within(parameter, parameter.most * 1.01 + 1)


@pytest.mark.parametrize("parameter", SHARED, ids=lambda one: one.name)
def test_form_rest_and_schema_have_the_same_bounds(parameter: Parameter) -> None:
    from bankweb.benchmarks.api import parameters_of
    from bankweb.benchmarks.forms import BenchmarkForm
    from bankweb.benchmarks.schemas import BenchmarkRequest
    from bankweb.rest.problems import Problem

    field = BenchmarkForm().fields[parameter.name]
    assert (field.min_value, field.max_value) == (parameter.least, parameter.most)  # type: ignore[attr-defined]
    body = msgspec.json.schema(BenchmarkRequest)["$defs"]["BenchmarkRequest"]
    described = body["properties"][parameter.name]["anyOf"][0]
    assert (described["minimum"], described["maximum"]) == (parameter.least, parameter.most)
    with pytest.raises(Problem, match=parameter.name):
        parameters_of({parameter.name: parameter.kind(parameter.most * 1.01 + 1)})


def test_the_longest_run_of_the_command_is_that_of_rest() -> None:
    from bankweb.benchmarks.api import parameters_of

    assert parameters_of({"duration": 86_400}) == {"duration": 86_400.0}
    assert parsed("--duration", "86400")["duration"] == 86_400


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("accounts", 1_000_000, "1,000,000"),
        ("seed", 123_456_789, "123,456,789"),
        ("rate", 1e6, "1,000,000"),
        ("skewness", 0.99, "0.99"),
    ],
)
def test_a_value_is_shown_with_all_its_digits(name: str, value: float, text: str) -> None:
    assert format_value(name, value) == text
