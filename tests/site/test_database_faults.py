"""Tests of the helper :mod:`tests.site.database_faults`, which makes the site's database fail.

The helper records each read and write of the database as a "use", and can inject a fault at any of them.
"""

import pytest

from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fakes import FakeBank, Site

URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
KEY_HEADER = {"Idempotency-Key": "k"}


async def test_uses_are_recorded_by_name_and_in_order(site: Site, database: DatabaseFaults) -> None:
    response = await site.post(URL, TRANSFER, headers=KEY_HEADER)
    assert database.uses == ["write claim_all", "write store_transactions"]
    await site.get(f"{URL}{response.json['id']}/")
    assert database.uses[2:] == ["read find"]


@pytest.mark.parametrize("kind", KINDS)
async def test_failed_write_leaves_nothing_behind(
    site: Site, bank: FakeBank, database: DatabaseFaults, kind: str
) -> None:
    database.fail(kind)
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).status == 503
    assert not bank.submitted
    database.heal()
    assert (await site.post(URL, TRANSFER, headers=KEY_HEADER)).status == 200
    assert len(bank.submitted) == 1


async def test_reads_fail_only_while_the_database_is_unreachable(
    site: Site, database: DatabaseFaults
) -> None:
    statuses = {}
    for kind in KINDS:
        database.fail(kind)
        statuses[kind] = [(await site.get(URL)).status for _ in range(2)]
    assert statuses == {"locked": [200, 200], "full": [200, 200], "gone": [503, 503], "restarted": [503, 200]}


async def test_write_with_a_lost_acknowledgement_is_still_committed(
    site: Site, database: DatabaseFaults
) -> None:
    from bankweb.ledger.models import Claim
    from bankweb.ledger.storage import key_rows, records
    from bankweb.store import StoreError, writer

    database.fail("restarted", after=True)
    with pytest.raises(StoreError, match="cannot be reached"):
        await writer().write(key_rows.claim, records.Claiming("a", "k", "", []))
    assert await Claim.objects.acount() == 1
