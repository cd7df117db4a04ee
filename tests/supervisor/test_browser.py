"""Opening the site puts no secret on the browser's command line, which every user of the machine can read."""

import os
import queue
import stat
import webbrowser
from pathlib import Path

import pytest

from consensus.supervisor.browser import open_privately
from tests.waiting import until_blocking

URL = "http://127.0.0.1:8000/?token=a-secret&next=1"


def test_url_with_the_token_is_passed_in_a_file_that_only_the_owner_can_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened_urls: queue.Queue[str] = queue.Queue()
    monkeypatch.setattr(webbrowser, "open", opened_urls.put)
    monkeypatch.setenv("PATH", str(tmp_path))
    redirect_page = tmp_path / "a bank" / "open.html"
    redirect_page.parent.mkdir()
    previous_umask = os.umask(0)
    try:
        open_privately(URL, redirect_page)
    finally:
        os.umask(previous_umask)
    assert opened_urls.get(timeout=10) == redirect_page.as_uri()
    assert stat.S_IMODE(redirect_page.stat().st_mode) == 0o600
    assert 'content="0; url=http://127.0.0.1:8000/?token=a-secret&amp;next=1"' in redirect_page.read_text()


def test_under_wsl_windows_opens_the_file_by_its_own_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened = tmp_path / "opened"
    opened.touch()
    for name, script in (
        ("wslpath", r"""[ "$1" = -w ] && printf '%s\n' 'W:\a bank\'"${2##*/}" """),
        ("explorer.exe", f"printf '%s|' \"$@\" >'{opened}'"),
    ):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    open_privately(URL, tmp_path / "open.html")
    assert until_blocking(opened.read_text) == r"W:\a bank\open.html|"
