"""What the ledger stored before the clock was set back by an hour lies in the future."""

import datetime
import os
import time

import pytest

HOUR = datetime.timedelta(hours=1)


@pytest.mark.usefixtures("site")
async def test_a_request_from_the_future_is_not_taken_for_a_running_one():
    from bankweb.ledger.files import bulks
    from bankweb.ledger.models import Bulk
    from bankweb.ledger.paying import keys

    now = datetime.datetime.now(datetime.UTC)
    assert [keys.is_recent(at) for at in (now, now + HOUR)] == [True, False]
    assert [bulks.is_running(Bulk(updated=at)) for at in (now, now + HOUR)] == [True, False]


@pytest.mark.usefixtures("site")
async def test_a_clip_from_the_future_is_the_oldest():
    from bankweb.ledger.lookup import clips

    before, after = (f"{32 * digit}-1" for digit in "ab")
    clips.path_of(before).parent.mkdir(exist_ok=True)
    for name, written_at in ((before, time.time() + HOUR.total_seconds()), (after, time.time())):
        clips.path_of(name).touch()
        os.utime(clips.path_of(name), (written_at, written_at))
    assert clips.newest() == [after, before]
