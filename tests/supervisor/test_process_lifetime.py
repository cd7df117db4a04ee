"""Adoption of orphans is a setting of the whole process, which all of its threads share."""

import ctypes
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from consensus.supervisor.process_lifetime import CAN_ADOPT_ORPHANS, adopting

pytestmark = pytest.mark.skipif(not CAN_ADOPT_ORPHANS, reason="this system cannot adopt orphans")

PR_GET_CHILD_SUBREAPER = 37


def is_adopting() -> bool:
    """Ask the kernel whether this process adopts its orphaned descendants."""
    setting = ctypes.c_int()
    assert ctypes.CDLL(None).prctl(PR_GET_CHILD_SUBREAPER, ctypes.byref(setting), 0, 0, 0) == 0
    return bool(setting.value)


def test_thread_cannot_end_adoption_while_another_relies_on_it() -> None:
    def enter_and_leave() -> bool:
        with adopting():
            return is_adopting()

    with ThreadPoolExecutor() as executor, adopting():
        other_thread = executor.submit(enter_and_leave)
        wait([other_thread], timeout=0.2)  # long enough for it to leave its block, unless it must wait
        assert is_adopting()
    assert other_thread.result()
    assert not is_adopting()
