"""A sweep runs the same check on many cases. CI runs a sample of them, and ``make deep`` the others."""

import pytest


def sweep(cases, sample, mark=pytest.mark.deep, unpacks=False):
    """The cases as parameters, of which those outside ``sample`` have the mark, and ``swept``.

    With ``unpacks``, each case is a tuple of several arguments.
    """
    cases, sample = list(cases), list(sample)
    assert sample and all(case in cases for case in sample)
    marks = [mark, pytest.mark.swept]
    return [
        pytest.param(*(case if unpacks else [case]), marks=() if case in sample else marks) for case in cases
    ]
