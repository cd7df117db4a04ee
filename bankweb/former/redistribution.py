"""Formerly ``bankweb.redistribution.serializers``."""

from bankweb.former.rest import choices_of, schema_of, serializer_of
from bankweb.redistribution import schemas

FiguresSerializer = serializer_of(schemas.Figures)
ProgressSerializer = serializer_of(schemas.MoveProgress)
ObservingSerializer = serializer_of(schemas.ObservationProgress)
RedistributionSerializer = serializer_of(schemas.Redistribution)
RedistributionDetailSerializer = serializer_of(schemas.RedistributionDetail)
RedistributionPage = serializer_of(schemas.RedistributionPage)
MoveSerializer = serializer_of(schemas.Move)
MovePage = serializer_of(schemas.MovePage)
LevelsSerializer = serializer_of(schemas.PartitionerLevels)
ShardMapSerializer = serializer_of(schemas.ShardMap)
AccessStatsSerializer = serializer_of(schemas.AccessStats)
ReasonSerializer = serializer_of(schemas.MoveReason)
TriggerSerializer = serializer_of(schemas.Trigger)

PLAN_SCHEMA = schema_of(schemas.PlanOptions)
TRIGGER_SCHEMA = schema_of(schemas.TriggerSettings)
STATUSES = choices_of(schemas.Redistribution, "status")
