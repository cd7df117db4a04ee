"""A sweep runs the same check on many cases. CI runs a sample of them, and ``make deep`` the others."""

import pytest


def sweep(cases, sample, mark=pytest.mark.deep):
    """The cases as parameters, of which those outside ``sample`` have the mark."""
    cases, sample = list(cases), list(sample)
    assert sample and all(case in cases for case in sample)
    return [pytest.param(case, marks=() if case in sample else mark) for case in cases]
