"""Formerly ``bankweb.observatory.serializers``."""

from bankweb.former.rest import schema_of, serializer_of
from bankweb.observatory import schemas

RecordingSerializer = serializer_of(schemas.Recording)
RecordingPage = serializer_of(schemas.RecordingPage)
RecordedEventsSerializer = serializer_of(schemas.RecordedEvents)
StateSerializer = serializer_of(schemas.RecordedState)
RecordedTransactionSerializer = serializer_of(schemas.RecordedTransaction)
RecordedTransactionsSerializer = serializer_of(schemas.RecordedTransactions)
RecordedClusterSerializer = serializer_of(schemas.RecordedCluster)
RecordedStepsSerializer = serializer_of(schemas.RecordedSteps)

SAVE_SCHEMA = schema_of(schemas.SaveRecording)
