"""Tests of Hypothesis with a small sample in ``make test`` and a large one in ``make deep``."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis.strategies import SearchStrategy

Test = Callable[..., None]


def sampled(
    *strategies: SearchStrategy[Any], few: int = 30, many: int = 100, **named: SearchStrategy[Any]
) -> Callable[[Test], Test]:
    """As ``given``, but makes two cases: one of ``few`` examples, and one of ``many`` that is ``deep``."""
    draw_arguments = given(*strategies, **named)

    def decorate(check: Test) -> Test:
        def test(examples: int, **fixtures: Any) -> None:
            settings(max_examples=examples)(draw_arguments(check))(**fixtures)

        # pytest reads from the signature which fixtures a test needs: the arguments that are not drawn.
        names = ["examples", *inspect.signature(draw_arguments(check)).parameters]
        test.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
            [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
        )
        return pytest.mark.parametrize("examples", [few, pytest.param(many, marks=pytest.mark.deep)])(test)

    return decorate
