"""The REST API for an audit, which counts all money in a *cut*: a consistent snapshot of all clusters."""

from __future__ import annotations

from typing import Final

from django.http import HttpRequest, HttpResponse

from bankweb.ledger import schemas
from bankweb.orchestration import cuts
from bankweb.orchestration.bank import topology
from bankweb.rest.fields import Param, read_query
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer

TOTALS_ONLY: Final = Param(
    "totals", "bool", "Return only the totals, without the list of accounts.", default=False
)


class Audit(BankView):
    @documented(
        "Count all money in one consistent cut",
        schemas.Audit,
        params=(TOTALS_ONLY,),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Each cluster appends a marker to its log, and together the markers define the cut.

        A transaction counts in all of its clusters or in none, so the total is exact even during transfers.
        The cut does not preserve real-time order: if two transactions share no account, the cut may include
        either one without the other.

        Returns 503 while a cluster has no majority.
        """
        query = read_query(request, TOTALS_ONLY)
        cut = await cuts.take(accounts=not query["totals"])
        body = {
            "number": cut.number,
            "incarnation": cut.incarnation,
            "total": cut.total,
            "expected": topology().initial_balance * topology().accounts,
            "in_flight": cut.in_flight,
            "cut": [
                {
                    "cluster": report.cluster,
                    "slot": report.slot,
                    "accounts": report.accounts,
                    "balances": report.balances,
                    "prepared": len(report.prepared),
                }
                for report in cut.reports
            ],
        }
        if cut.accounts is not None:
            body["accounts"] = [row._asdict() for row in cut.accounts]
        return answer(body)
