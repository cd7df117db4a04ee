"""Formerly ``bankweb.lab.serializers``."""

from bankweb.former.rest import choices_of, schema_of, serializer_of
from bankweb.lab import schemas

VerdictSerializer = serializer_of(schemas.Verdict)
VerdictDetailSerializer = serializer_of(schemas.VerdictDetail)
VerdictPage = serializer_of(schemas.VerdictPage)
ScenarioSerializer = serializer_of(schemas.Scenario)
ScenariosSerializer = serializer_of(schemas.Scenarios)

VERDICT_SCHEMA = schema_of(schemas.VerdictRequest)
SCENARIO_SCHEMA = schema_of(schemas.ScenarioRequest)
FOUND = choices_of(schemas.Verdict, "verdict")
VERDICT_KINDS = choices_of(schemas.Verdict, "kind")
