"""REST views for running a file of test sets, whole or set by set."""

import asyncio
from typing import Final

import msgspec
from django.http import HttpRequest
from msgspec import UNSET

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.rest.bodies import Answer, members, read_body
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from bankweb.testsets import files, schemas
from bankweb.testsets.files import Sizes
from bankweb.testsets.run import Run
from bankweb.testsets.runs import FUNCTIONS, Action, runs

FUNCTION_PARAM = Param("function", "str", "What to print.", "performance", choices=FUNCTIONS)
ARGUMENT_PARAM = Param(
    "argument", "str", "For printbalance an account, or a range like 1..100; for printlog a node.", ""
)
_SIZE_FIELDS: Final = ("clusters", "nodes", "accounts", "balance")


class Testsets(BankView):
    @documented("List the runs of test files")
    async def get(self, request: HttpRequest) -> schemas.TestsetRunPage:
        """Newest first. The last 20 runs are stored, or fewer if their files are very large."""
        return schemas.TestsetRunPage([run.summary() for run in runs().newest_first()], next=None)

    @documented("Add a test file", body=schemas.TestsetFile, errors=(409, 503))
    async def post(self, request: HttpRequest) -> schemas.TestsetRun:
        """Give either `file`, the name of a built-in file, or `content`. No set runs until `next` is called.

        A malformed file is rejected with the `line` and `column` of the error. If a set does not fit the
        requested sizes, it runs on the smallest bank that suits it, and the `notes` of its report say so.
        """
        run = await _add_run(read_body(request, schemas.TestsetFile))
        await action_log.record(actor_of(request), "testset", {"run": run.id, "name": run.name}, "ok")
        return run.summary()


async def _add_run(body: schemas.TestsetFile) -> Run:
    size_overrides = {field: value for field, value in members(body).items() if field in _SIZE_FIELDS}
    on_live_bank = body.bank != "private"
    if on_live_bank and size_overrides:
        raise invalid("bank", "the live bank has its own sizes")
    if isinstance(body.file, str) and body.content is UNSET:
        built_in_file, data = files.read_shipped(body.file)
        sizes, name = built_in_file.sizes, built_in_file.name
    elif isinstance(body.content, str) and body.file is UNSET:
        data = files.bytes_of(body.content)
        sizes, name = Sizes(), body.name[:200] or "content"
    else:
        raise invalid("file", "give either file or content")
    sizes = msgspec.structs.replace(sizes, **size_overrides)
    return await runs().add(name, data, sizes, on_show=on_live_bank)


class TestsetDetail(BankView):
    @documented("A run with its reports", errors=(404,))
    async def get(self, request: HttpRequest, run: int) -> Answer[schemas.TestsetRunDetail]:
        """The progress of the run, and the report of each finished set."""
        test_run = runs().get(run)
        return Answer(await asyncio.to_thread(lambda: msgspec.json.encode(test_run.document())))


async def _act(request: HttpRequest, number: int, action: Action) -> schemas.TestsetRun:
    run = runs().get(number)
    await runs().act(run, action, actor_of(request))
    return run.summary()


class TestsetNext(BankView):
    @documented("Run the next set", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """Starts the set and returns immediately. Poll the run until its state is `ready` or `failed`."""
        return await _act(request, run, "next")


class TestsetAll(BankView):
    @documented("Run all remaining sets", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """Returns immediately. Poll the run until it has a `verdict`, or its state is `failed`."""
        return await _act(request, run, "all")


class TestsetSkip(BankView):
    @documented("Skip the next set", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """Advances to the following set without running this one."""
        return await _act(request, run, "skip")


class TestsetStop(BankView):
    @documented("Stop the running set", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """Stops the running set, or a running PrintReshard.

        Returns once the bank is stopped. Calling `next` then runs the stopped set again.
        """
        return await _act(request, run, "stop")


class TestsetReshard(BankView):
    @documented("PrintReshard", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """Move accounts between clusters, based on the transfers that committed in the last set.

        Once this has finished, the run's field `resharded` lists the moved accounts.
        """
        return await _act(request, run, "reshard")


class TestsetRelease(BankView):
    @documented("Release the bank", errors=(404, 409, 413, 503))
    async def post(self, request: HttpRequest, run: int) -> schemas.TestsetRun:
        """A private bank is stopped. The live bank is released, and its faults are healed."""
        return await _act(request, run, "release")


class TestsetPrint(BankView):
    @documented(
        "PrintBalance, PrintDB, PrintView, PrintLog, Performance",
        params=(FUNCTION_PARAM, ARGUMENT_PARAM),
        errors=(404, 409),
    )
    async def get(self, request: HttpRequest, run: int) -> schemas.Printed:
        """Prints the state of the run's bank after its last set. Answers 409 if the run has no bank."""
        query = read_query(request, FUNCTION_PARAM, ARGUMENT_PARAM)
        text = await runs().print(runs().get(run), query["function"], query["argument"])
        return schemas.Printed(text)
