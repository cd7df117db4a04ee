"""The benchmark command, the web form, the REST API and its schema all follow one table of parameters."""

import msgspec
import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.parameters import PARAMETERS, Parameter, format_value
from tests.benchmark.test_command import parse_bench_arguments

# A numeric parameter's `least` and `most` are its inclusive bounds.
NUMERIC_PARAMETERS = [parameter for parameter in PARAMETERS if parameter.is_number]
SITE_PARAMETERS = [parameter for parameter in NUMERIC_PARAMETERS if parameter.at_site]
# The parameters that are fields of BenchOptions.
LOAD_PARAMETERS = [parameter for parameter in NUMERIC_PARAMETERS if parameter.field]


def is_within_bounds(parameter: Parameter, value: float) -> bool:
    """Whether ``value`` passes the parameter's range check. Errors from other checks are ignored."""
    # These two parameters must not exceed the number of clients.
    enough_clients = {"clients": 10_000} if parameter.name in ("connections", "generators") else {}
    options = msgspec.structs.replace(BenchOptions(), **{**enough_clients, parameter.field: value})
    try:
        options.check()
    except LoadError as error:
        return not str(error).startswith(f"{parameter.flag[2:]}: must be ")
    return True


@pytest.mark.parametrize("parameter", LOAD_PARAMETERS, ids=lambda parameter: parameter.name)
def test_bench_options_enforce_the_bounds(parameter: Parameter) -> None:
    step = 1 if parameter.kind is int else 0.01
    assert is_within_bounds(parameter, parameter.least) and is_within_bounds(parameter, parameter.most)
    too_low, too_high = parameter.least - step, parameter.most * 1.01 + 1
    assert not is_within_bounds(parameter, too_low) and not is_within_bounds(parameter, too_high)


@pytest.mark.parametrize("parameter", SITE_PARAMETERS, ids=lambda parameter: parameter.name)
def test_form_rest_and_schema_have_the_same_bounds(parameter: Parameter) -> None:
    from bankweb.benchmarks.api import parameters_of
    from bankweb.benchmarks.forms import BenchmarkForm
    from bankweb.benchmarks.schemas import BenchmarkRequest
    from bankweb.rest.problems import Problem

    field = BenchmarkForm().fields[parameter.name]
    assert (field.min_value, field.max_value) == (parameter.least, parameter.most)  # type: ignore[attr-defined]
    request_schema = msgspec.json.schema(BenchmarkRequest)["$defs"]["BenchmarkRequest"]
    field_schema = request_schema["properties"][parameter.name]["anyOf"][0]
    assert (field_schema["minimum"], field_schema["maximum"]) == (parameter.least, parameter.most)
    with pytest.raises(Problem, match=parameter.name):
        parameters_of({parameter.name: parameter.kind(parameter.most * 1.01 + 1)})


def test_command_and_rest_both_accept_a_duration_of_one_day() -> None:
    from bankweb.benchmarks.api import parameters_of

    assert parameters_of({"duration": 86_400}) == {"duration": 86_400.0}
    assert parse_bench_arguments("--duration", "86400")["duration"] == 86_400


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
