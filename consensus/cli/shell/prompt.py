"""Reads the shell's commands from a prompt with history and completion, or from a pipe."""

import asyncio
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TextIO

from prompt_toolkit import PromptSession, print_formatted_text
from prompt_toolkit.completion import CompleteEvent, Completer, Completion, PathCompleter
from prompt_toolkit.document import Document
from prompt_toolkit.history import FileHistory
from rich.console import Console

from consensus.cli.shell.commands import COMMANDS, Shell, usage


class ShellCompleter(Completer):
    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterable[Completion]:
        typed_text = document.text_before_cursor.lstrip()
        command, space, argument = typed_text.partition(" ")
        if not space:
            yield from _command_completions(command)
        elif command == "help":
            yield from _command_completions(argument)
        elif command == "load":
            yield from PathCompleter(expanduser=True).get_completions(Document(argument), complete_event)


def _command_completions(prefix: str) -> Iterable[Completion]:
    for name, command in COMMANDS.items():
        if name.startswith(prefix.lower()):
            yield Completion(
                name, start_position=-len(prefix), display=usage(name), display_meta=command.hint
            )


def toolbar(text: str) -> str:
    """The line below the prompt: the syntax and help text of the command that is being typed."""
    name = text.lstrip().partition(" ")[0].lower()
    if name in COMMANDS:
        return f"{usage(name)}: {COMMANDS[name].hint}"
    return "Tab completes, help lists the commands, Ctrl-D ends the shell"


async def _ask(text: str, question: str) -> str:
    print_formatted_text(text)
    try:
        return await PromptSession[str]().prompt_async(question)
    except KeyboardInterrupt, EOFError:
        return ""


async def interactive(shell: Shell, history: Path | None) -> int:
    session: PromptSession[str] = PromptSession(
        history=None if history is None else FileHistory(str(history)),
        completer=ShellCompleter(),
        complete_while_typing=False,
        bottom_toolbar=lambda: toolbar(session.default_buffer.text),
    )
    shell.ask = _ask
    while not shell.done:
        try:
            line = await session.prompt_async("bank> ")
        except KeyboardInterrupt:
            continue  # Ctrl-C discards the line
        except EOFError:
            break
        await shell.execute(line)
    return 0


async def run_piped_commands(shell: Shell, lines: TextIO) -> int:
    """Execute lines until the input ends. Returns exit status 1 if any command failed, otherwise 0."""
    has_failed = False
    while not shell.done and (line := await asyncio.to_thread(lines.readline)):
        if not await shell.execute(line):
            has_failed = True
    return int(has_failed)


async def run_shell(shell: Shell, console: Console, title: str, history: Path | None) -> int:
    if sys.stdin.isatty():
        console.print(f"{title}; help lists the commands")
        return await interactive(shell, history)
    return await run_piped_commands(shell, sys.stdin)
