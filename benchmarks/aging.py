"""Gives a temporary site what a busy one collects in a day, for ``make bench-rest``. It needs SQLite."""

from __future__ import annotations

import datetime
from typing import Final

from django.conf import settings
from django.contrib.auth.models import Group, User
from django.db import connection
from django.utils import timezone

from bankweb.identity import personal_tokens
from bankweb.ledger.models import Claim

_COPY_CLAIM: Final = """
    WITH RECURSIVE copies(number) AS (SELECT 1 UNION ALL SELECT number + 1 FROM copies WHERE number < %s)
    INSERT INTO ledger_claim (actor, key, body_hash, tx_ids, answer, created, incarnation)
    SELECT actor, lower(hex(randomblob(16))), body_hash, tx_ids, answer, %s, incarnation
    FROM copies, (SELECT * FROM ledger_claim LIMIT 1)
"""


def store_keys(valid: int, expired: int) -> None:
    """Store copies of the first Idempotency-Key under random names."""
    now = timezone.now()
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA cache_size=-200000")  # KiB, for the index of random keys
        for count, created in ((expired, now - 2 * _lifetime()), (valid, now)):
            cursor.execute(_COPY_CLAIM, (count, connection.ops.adapt_datetimefield_value(created)))


def expired_keys() -> int:
    return int(Claim.objects.filter(created__lt=timezone.now() - _lifetime()).count())


def _lifetime() -> datetime.timedelta:
    return datetime.timedelta(hours=settings.KEY_HOURS)


def new_operator_token() -> str:
    user = User.objects.create(username="benchmark")
    user.groups.add(Group.objects.get(name="operator"))
    return personal_tokens.make(user, "benchmark", days=1)
