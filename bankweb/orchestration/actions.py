"""Carries out user actions on nodes and links: faults, healing and resets.

The REST views and the forms both call these functions. Each action is written to the action log before it
runs, and is shown on the live pages afterwards. A healed link or a resumed process is dated to the moment
at which the site asked for it, because the nodes may have caught up before a busy site reads the answer.

The parameter ``actor`` is the name of whoever requested the action. If a scenario (a scripted series of
steps) requested it, ``scenario`` is the title of that scenario; otherwise it is "".
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from django.http import HttpRequest

from bankweb.identity import action_log
from bankweb.orchestration import faults, hosts, processes
from bankweb.orchestration.bank import load_file, no_cluster, no_node, topology
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.faults import FaultyLink
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.orchestration.nodes import ACTIONS, state_of
from bankweb.rest.problems import Problem, Unanswered
from bankweb.tasks import finish, start
from consensus.client.errors import OperatorError
from consensus.client.exclusive import Claim
from consensus.client.rest import SCENARIO_HEADER
from consensus.client.sealing import OUTCOMES, NoQuorumError, Sealing, UnconfirmedError
from consensus.protocol.faults import ENDING, NODE_ACTIONS, LinkFault, NodeAction
from consensus.protocol.seals import next_number
from consensus.protocol.topology_file import TopologyError
from consensus.protocol.types import ClusterId, NodeId

_log = logging.getLogger(__name__)

RESET_DEADLINE_S: Final = 15.0
RESET_TITLE: Final = "A reset from the site"
SETTLE_PAUSE_S: Final = 1.0
SETTLE_PAUSE_MAX_S: Final = 15.0
_POLL_S: Final = 0.05
SCENARIO_TITLE_MAX: Final = 100

type ForgetKeys = Callable[[int], Awaitable[None]]
"""Makes the site forget its Idempotency-Keys after a reset.

It gets the incarnation that the reset has begun.
"""


def scenario_of(request: HttpRequest) -> str:
    """The title of the scenario that sent this request, from a header; "" if no scenario sent it."""
    return unquote(request.headers.get(SCENARIO_HEADER, ""))[:SCENARIO_TITLE_MAX]


async def act_on_node(actor: str, node: NodeId, action: str, scenario: str = "") -> str:
    """Begin or end a fault of a node. Return a sentence that says what happened."""
    if node not in connections().nodes:
        raise Problem("not_found", no_node(node))
    if action not in ACTIONS:
        raise Problem("not_found", f"there is no action {action}; known are {', '.join(ACTIONS)}")
    operation: Callable[[], Awaitable[Any]]
    if action in processes.OPERATIONS:
        operation = partial(processes.act, action, node)
    else:
        operation = partial(connections().call, node, action)
    asked_us = _now_us()
    await run_logged(actor, action, {"node": node}, operation, scenario)
    if action == "restart":
        _report_links_healed(node, asked_us)
    _show_effect(node, NODE_ACTIONS[action], asked_us)
    return f"Node {node} {NODE_ACTIONS[action].words.result}."


def _now_us() -> int:
    return time.time_ns() // 1_000


def _show_effect(node: NodeId, action: NodeAction, asked_us: int) -> None:
    if not action.is_on_process:
        # Pages then show the new state before the node's next report.
        connections().nodes[node].status |= {"state": action.state}
    elif action.fault.name != "kill":
        # A stopped process cannot report. A death shows by itself, as the end of its connection.
        at_us = asked_us if action.name == "resume" else _now_us()
        connections().on_event({"k": action.event, "n": node, "ts": at_us})


async def set_link(actor: str, wanted: list[FaultyLink], scenario: str = "") -> str:
    """Inject the link faults in ``wanted``, replacing any earlier faults on the same links."""
    logged_links = [
        {"source": link.source, "target": link.target, **link.fault.arguments()} for link in wanted
    ]
    await run_logged(actor, "link", {"links": logged_links}, partial(_set_links, wanted), scenario)
    description = "; ".join(link.sentence() for link in wanted)
    return f"{description}.".capitalize()


async def _set_links(links: list[FaultyLink]) -> None:
    for links_set, link in enumerate(links):
        asked_us = _now_us()
        try:
            await connections().call(link.source, "link", to=link.target, **link.fault.arguments())
        except Problem as problem:
            if not links_set:
                raise
            raise Problem(
                "unconfirmed", f"only {links_set} of {len(links)} links are set: {problem}"
            ) from None
        faults.note_link(link)
        connections().on_event(_link_event(link, asked_us))


def _link_event(link: FaultyLink, asked_us: int) -> dict[str, Any]:
    endpoints = {"a": link.source, "b": link.target}
    if link.is_healthy:
        return {"k": "link.heal", "ts": asked_us, **endpoints}
    fault = link.fault
    loss = 1.0 if fault.cut else fault.loss
    return {"k": "link.cut", **endpoints, "delay": fault.delay_ms, "loss": loss, "what": str(fault)}


class LinkFaultsAtConnection(Listener):
    """When a node connects, updates the site's list of that node's link faults from the node's first report.

    The site's list may be wrong by then, because the node or the site may have restarted and lost its faults.
    """

    def __init__(self) -> None:
        self._awaited: set[NodeId] = set()

    def on_connect(self, node: NodeId) -> None:
        self._awaited.add(node)

    def on_report(self, node: NodeId, status: dict[str, Any], *_: object) -> None:
        if node not in self._awaited or "links" not in status:
            return
        self._awaited.remove(node)
        known = {link.target: link.fault for link in faults.links() if link.source == node}
        reported = msgspec.convert(status["links"], dict[NodeId, LinkFault], str_keys=True)
        for target in sorted(known.keys() | reported.keys()):
            if known.get(target) != reported.get(target):
                link = FaultyLink(node, target, reported.get(target, LinkFault()))
                faults.note_link(link)
                connections().on_event(_link_event(link, _now_us()))


async def heal_cluster(actor: str, cluster: ClusterId) -> str:
    """End the faults of a cluster's nodes and links.

    Each is logged as a separate action, because the action ``heal`` means all faults of the whole bank.
    """
    if cluster not in topology().cluster_by_id:
        raise Problem("not_found", no_cluster(cluster))
    await processes.refresh()
    for node in topology().cluster_by_id[cluster].members:
        if ending := ENDING.get(state_of(node)):
            await act_on_node(actor, node, ending.name)
    if links := faults.links_of(cluster):
        await set_link(actor, [link._replace(fault=LinkFault()) for link in links])
    return f"Cluster {cluster} is healed."


async def heal(actor: str, scenario: str = "") -> str:
    """End every fault: heal links, and recover, resume or restart the nodes that need it."""
    await processes.refresh()
    await run_logged(actor, "heal", {}, _heal, scenario)
    return "Every fault is healed."


async def _heal() -> None:
    repairs: list[Awaitable[Any]] = []
    nodes_with_link_faults = {link.source for link in faults.links()}
    for node in connections().nodes:
        state = state_of(node)
        ending = ENDING.get(state)
        if ending is not None and ending.is_on_process:
            repairs.append(_revive(node, ending))
        # Skip a node that is down, unless it has link faults. Those could still apply once it reconnects.
        elif state != "down" or node in nodes_with_link_faults:
            repairs.append(_heal_node(node, ending))
    await _confirm_all(repairs)


async def _confirm_all(commands: Iterable[Awaitable[Any]]) -> None:
    results = await asyncio.gather(*commands, return_exceptions=True)
    failures = [str(result) for result in results if isinstance(result, BaseException)]
    if failures:
        raise Problem("unconfirmed", "; ".join(failures))


async def _revive(node: NodeId, action: NodeAction) -> None:
    asked_us = _now_us()
    await processes.act(action.name, node)
    _show_effect(node, action, asked_us)
    if action.name == "restart":
        _report_links_healed(node, asked_us)  # a new process has no link faults
    elif any(link.source == node for link in faults.links()):
        await _heal_node(node)


async def _heal_node(node: NodeId, ending: NodeAction | None = None) -> None:
    asked_us = _now_us()
    await connections().call(node, "heal")
    _report_links_healed(node, asked_us)
    if ending is not None:
        await connections().call(node, ending.name)
        _show_effect(node, ending, asked_us)


def _report_links_healed(node: NodeId, asked_us: int) -> None:
    healed = [link for link in faults.links() if link.source == node]
    faults.forget_links(node)
    for link in healed:
        connections().on_event(_link_event(link._replace(fault=LinkFault()), asked_us))


async def reset(actor: str, scenario: str = "", forget_keys: ForgetKeys | None = None) -> str:
    """Reset the bank to its initial balances, with empty logs and sessions.

    A reset begins a new incarnation. It first brings back the nodes that were killed or paused, and it needs
    a majority of each cluster. ``forget_keys`` is called once those majorities have confirmed the reset.
    """
    experiments().require_reset_allowed()
    await processes.refresh()
    return await finish(_claim_and_reset(actor, scenario, forget_keys))


async def _claim_and_reset(actor: str, scenario: str, forget_keys: ForgetKeys | None) -> str:
    await _revive_processes()
    async with _sealing() as sealing:
        try:  # read anew, since `retire` may have edited it
            sealing.named.update((await asyncio.to_thread(load_file)).cluster_by_id)
        except TopologyError as error:
            raise Problem("conflict", f"nothing was changed: topology {error}") from None
        answers = await sealing.ask()
        incarnation = next_number(answers.values(), above=connections().incarnation)

        async def begin() -> None:
            try:
                await sealing.begin(answers, incarnation)
            except NoQuorumError as error:
                raise Problem("unavailable", str(error)) from None
            except UnconfirmedError as error:
                raise Problem("unconfirmed", f"the reset is not complete: {error}") from None
            for node in sealing.nodes:
                connections().nodes[node].status |= {"incarnation": incarnation}
            if forget_keys is not None:
                await forget_keys(incarnation)

        arguments = {"incarnation": incarnation} | ({"forget_keys": True} if forget_keys else {})
        await run_logged(actor, "reset", arguments, begin, scenario)
    return "The bank was reset: every account has its initial balance again."


async def _revive_processes() -> None:
    """Bring back the killed and paused nodes before a reset, and wait for them to connect.

    The reset goes ahead without a node that does not connect in time.
    """
    endings = {
        node: ENDING[state] for node in connections().nodes if (state := processes.state(node)) in ENDING
    }
    await asyncio.gather(*(_revive(node, ending) for node, ending in endings.items()))
    starting = [node for node in connections().nodes if node in endings or _should_connect(node)]
    with suppress(TimeoutError):
        async with asyncio.timeout(RESET_DEADLINE_S):
            while not all(map(connections().is_up, starting)):  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)


def _should_connect(node: NodeId) -> bool:
    """Whether the node's process runs or is starting, so that the node can be expected to connect.

    A process that is ``down`` counts as starting if the site knows of no unexpected exit.
    """
    state = processes.state(node)
    return state == "running" or (state == "down" and not processes.reason(node))


@asynccontextmanager
async def _sealing() -> AsyncIterator[Sealing]:
    async def call(node: NodeId, name: str, timeout_s: float, **arguments: Any) -> Any:
        try:
            deadline_s = min(timeout_s, RESET_DEADLINE_S)
            return await connections().call(node, name, deadline_s=deadline_s, **arguments)
        except Problem as problem:
            raise OperatorError(problem.detail) from None

    try:
        async with Claim(connections().ask).held(connections().connected(), RESET_TITLE):
            yield Sealing(topology(), call, RESET_TITLE)
    except OperatorError as error:
        raise Problem("conflict", str(error)) from None


class SealsLeftBehind(Listener):
    """Frees the nodes that stay sealed, and so serve nobody, after a reset or a restore was interrupted.

    Like ``unseal``, it finishes a command on which the nodes may have agreed, and withdraws any other.
    """

    def __init__(self) -> None:
        self._task: asyncio.Task[None] | None = None

    def on_report(self, node: NodeId, status: dict[str, Any], *_: object) -> None:
        if status.get("sealed") and (self._task is None or self._task.done()):
            self._task = start(self._settle())

    async def _settle(self) -> None:
        pause_s = SETTLE_PAUSE_S
        await asyncio.sleep(pause_s)
        while hosts.sealed_nodes():
            try:
                async with _sealing() as sealing:  # refused while the command that has sealed them runs
                    for seal, choice, obstacle in await sealing.unseal():
                        if choice:
                            _log.warning("%s had left a seal. %s", seal.title, OUTCOMES[choice])
                        if obstacle:
                            _log.warning("%s has left a seal on some nodes: %s", seal.title, obstacle)
            except Problem as problem:
                _log.info("the nodes stay sealed for now: %s", problem)
            pause_s = min(2 * pause_s, SETTLE_PAUSE_MAX_S)
            await asyncio.sleep(pause_s)


async def reset_counters(actor: str) -> str:
    """Zero the counters of every node that is connected and not paused."""
    await processes.refresh()
    nodes = [node for node in connections().connected() if state_of(node) != "paused"]
    resets = (connections().call(node, "counters", reset=True) for node in nodes)
    await run_logged(actor, "reset-counters", {"nodes": nodes}, partial(_confirm_all, resets))
    return f"The counters of {len(nodes)} nodes are at zero."


async def run_logged(
    actor: str,
    command: str,
    arguments: dict[str, Any],
    operation: Callable[[], Awaitable[Any]],
    scenario: str = "",
) -> None:
    logged_arguments = {**arguments, "scenario": scenario} if scenario else arguments
    await finish(_log_and_run(actor, command, logged_arguments, operation))


async def _log_and_run(
    actor: str, command: str, arguments: dict[str, Any], operation: Callable[[], Awaitable[Any]]
) -> None:
    """Log an action, carry it out, and then report its result to the live pages and the action log."""
    # The action's event is emitted last, after the events of its effects. It is stamped with the start time,
    # so that pages still list it before them.
    started_at_us = _now_us()
    log_entry = await action_log.begin(actor, command, arguments)
    result = "ok"
    try:
        await operation()
    except Problem as problem:
        result = problem.detail
        if not isinstance(problem, Unanswered) and problem.code != "unconfirmed":
            raise
    except asyncio.CancelledError:
        result = "interrupted"
        raise
    except Exception:
        result = "failed; the site's log says why"
        raise
    finally:
        event = {"actor": actor, "cmd": command, "args": arguments, "result": result}
        connections().on_event({"k": "ctl", "ts": started_at_us, **event})
        await action_log.end(log_entry, result)
    if result != "ok":
        raise Problem("unconfirmed", result, extra={"id": str(log_entry.pk)} if log_entry.pk else None)
