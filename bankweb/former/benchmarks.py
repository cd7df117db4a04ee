"""Formerly ``bankweb.benchmarks.serializers``."""

from typing import get_args

from bankweb.benchmarks import schemas
from bankweb.former.rest import schema_of, serializer_of
from consensus.benchmark.parameters import PARAMETERS

BenchmarkSerializer = serializer_of(schemas.Benchmark)
BenchmarkDetailSerializer = serializer_of(schemas.BenchmarkDetail)
BenchmarkPage = serializer_of(schemas.BenchmarkPage)

BENCHMARK_SCHEMA = schema_of(schemas.BenchmarkRequest)
STATUSES = schemas.STATUSES
BANKS = get_args(schemas.Bank)
NUMBERS = {
    each.name: (each.kind, each.least, each.most) for each in PARAMETERS if each.at_site and each.is_number
}
CHOICES = {each.name: each.choices for each in PARAMETERS if each.at_site and each.choices}
