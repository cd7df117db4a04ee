"""Formerly ``bankweb.testsets.serializers``."""

from bankweb.former.rest import choices_of, schema_of, serializer_of
from bankweb.testsets import schemas

RunSerializer = serializer_of(schemas.TestsetRun)
RunDetailSerializer = serializer_of(schemas.TestsetRunDetail)
PrintedSerializer = serializer_of(schemas.Printed)
RunPage = serializer_of(schemas.TestsetRunPage)

FILE_SCHEMA = schema_of(schemas.TestsetFile)
STATES = choices_of(schemas.TestsetRun, "state")
