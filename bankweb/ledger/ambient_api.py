"""The REST API for ambient traffic: the background transfers that the site itself sends."""

from __future__ import annotations

from django.http import HttpRequest, HttpResponse

from bankweb.identity.action_log import actor_of
from bankweb.ledger import schemas
from bankweb.ledger.ambient import ambient
from bankweb.rest.bodies import read_body
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer


class AmbientTraffic(BankView):
    @documented("Ambient traffic", schemas.Ambient)
    async def get(self, request: HttpRequest) -> HttpResponse:
        """The site itself sends ten transfers per second, so that pages always show activity."""
        return answer(ambient().row())

    @documented(
        "Turn ambient traffic on or off",
        schemas.Ambient,
        body=schemas.AmbientSwitch,
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> HttpResponse:
        """The choice is stored, so it survives a restart of the site."""
        switch = read_body(request, schemas.AmbientSwitch)
        await ambient().switch(on=switch.on, actor=actor_of(request))
        return answer(ambient().row())
