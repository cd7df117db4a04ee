"""A decorator that runs a Hypothesis test on few examples by default, and on many in ``make deep``."""

import inspect
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis.strategies import SearchStrategy

type Test = Callable[..., None]


def sampled(
    *strategies: SearchStrategy[Any], few: int = 30, many: int = 100, **named_strategies: SearchStrategy[Any]
) -> Callable[[Test], Test]:
    """Like Hypothesis's ``given``, but creates two pytest cases.

    The first case runs ``few`` examples. The second runs ``many`` examples and has the mark ``deep``.
    """
    with_drawn_arguments = given(*strategies, **named_strategies)

    def decorate(original_test: Test) -> Test:
        def test(examples: int, **fixtures: Any) -> None:
            settings(max_examples=examples)(with_drawn_arguments(original_test))(**fixtures)

        # pytest finds a test's fixtures in its signature, so list the arguments that Hypothesis doesn't draw.
        parameter_names = ["examples", *inspect.signature(with_drawn_arguments(original_test)).parameters]
        test.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
            [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in parameter_names]
        )
        return pytest.mark.parametrize("examples", [few, pytest.param(many, marks=pytest.mark.deep)])(test)

    return decorate
