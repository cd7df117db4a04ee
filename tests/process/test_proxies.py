"""Carries out docs/howto/prefix.md, with a real nginx and a real JupyterLab."""

import gzip
import json
import os
import re
import secrets
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import psutil
import pytest
from playwright.sync_api import APIRequestContext, expect

from consensus.client.rest import RestApi
from consensus.supervisor import ports
from consensus.supervisor.served_bank import clean_environment
from tests.browser.bank import chromium, write_long_timeout_config
from tests.process import scaleout
from tests.process.served import ROOT, runbank, until

pytestmark = [pytest.mark.deep, pytest.mark.timeout(1_800)]

GUIDE = ROOT / "docs" / "howto" / "prefix.md"
WAIT_MS = 180_000
HUB_USER = "/user/jos%C3%A9%2Bx@uni"
MAIN_PAGES = (
    # This one needs the busiest account, so it comes before the benchmark.
    "test_rest_of_pages.py::test_shard_map_responds_to_keys_and_clicks_and_links_to_accounts",
    "test_first_visit.py::test_first_visit_covers_transfer_failover_benchmark_and_replay",
    "test_links_at_sign_in.py",
    "test_transfer.py::test_shard_map_and_transfer_form_and_fault_buttons_work_without_javascript",
    "test_recordings.py::test_recordings_are_saved_downloaded_uploaded_played_and_deleted",
    "test_rest_of_pages.py::test_a_route_is_tried_with_its_body_and_headers",
    "test_saved_page.py",
    "test_uploads.py::test_file_of_transfers_shows_its_statuses",
    "test_people.py::test_viewer_has_read_only_access_in_the_browser_and_by_token",
    "test_testsets.py::test_file_runs_on_the_live_bank_which_is_then_released",
    "test_sandbox.py::test_learn_has_its_chapters_and_leads_on_to_the_map_and_to_real_processes",
    "test_redistribution.py::test_own_transfers_come_together_by_number",  # its bank has no proxy
)


@pytest.mark.parametrize("ending", [";", "/;"], ids=["kept", "stripped"])
def test_the_main_pages_work_behind_nginx(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: str
) -> None:
    [location] = re.findall(r"```nginx\n(.*?);\n```", GUIDE.read_text(encoding="utf-8"), re.DOTALL)
    monkeypatch.setenv("PAXOS_BANK_PREFIX", "/bank")
    with runbank(tmp_path / "bank", *write_long_timeout_config(tmp_path / "nodes.yaml")) as bank:
        site_port = int(re.search(r":(\d+)", bank.base)[1])
        proxy = scaleout.Nginx(tmp_path, *ports.free_ports(1), site_port, location + ending, has_tls=False)
        proxy.start()
        try:
            url = f"http://localhost:{proxy.port}/bank/?token={bank.token}"
            assert RestApi(url).send("GET", "nodes/", timeout_s=60).status == 200
            tests = [f"tests/browser/{name}" for name in MAIN_PAGES]
            command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
            environment = clean_environment() | {"BROWSER_TEST_URL": url}
            subprocess.run([*command, *tests], cwd=ROOT, env=environment, check=True)
        finally:
            proxy.stop()
    paths = re.findall(r'"[A-Z]+ (\S+)"', proxy.access_log.read_text(encoding="utf-8"))
    assert len(paths) > 200
    # A browser asks for the icon by itself when it shows a file that is not a page.
    assert {path for path in paths if not path.startswith("/bank/")} <= {"/favicon.ico"}


def test_the_guides_command_is_safe_behind_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    guide = GUIDE.read_text(encoding="utf-8").replace("uni.example", "localhost")
    [location] = re.findall(r"```nginx\n(.*?)\n```", guide, re.DOTALL)
    [variables] = re.findall(r"^(.*) paxos-bank --no-open$", guide, re.MULTILINE)
    for variable in variables.split():
        monkeypatch.setenv(*variable.split("="))
    with runbank(tmp_path / "bank", *write_long_timeout_config(tmp_path / "nodes.yaml")) as bank:
        site_port = int(re.search(r":(\d+)", bank.base)[1])
        proxy = scaleout.Nginx(tmp_path, *ports.free_ports(1), site_port, location)
        proxy.start()
        try:
            with chromium() as browser:
                page = browser.new_page(ignore_https_errors=True, reduced_motion="reduce")
                page.set_default_timeout(WAIT_MS)
                site = f"https://localhost:{proxy.port}/bank"
                page.goto(f"{site}/?sender=1&receiver=2&amount=3")
                page.get_by_label("The bank's token").fill(bank.token)
                page.get_by_role("button", name="Sign in").click()
                page.locator("#transfer-form").get_by_role("button", name="Send").click()
                expect(page.locator("#outcome")).to_contain_text("committed", timeout=WAIT_MS)
                assert {cookie["secure"] for cookie in page.context.cookies()} == {True}
                page.goto(f"{site}/api/docs/?route=get_nodes")
                expect(page.locator("[data-curl]")).to_contain_text(f"{site}/api/nodes/", timeout=WAIT_MS)
        finally:
            proxy.stop()


def install_jupyter(folder: Path) -> Path:
    uv = [sys.executable, "-m", "uv", "--quiet"]
    subprocess.run([*uv, "venv", "--python", sys.executable, folder], check=True)
    install = ["pip", "install", "--python", folder, "--group", "launcher", ".[jupyter]"]
    subprocess.run([*uv, *install], cwd=ROOT, env=os.environ | {"UV_SYSTEM_CERTS": "true"}, check=True)
    return folder / "bin" / "jupyter-lab"


def is_running(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False


def check_a_large_download(request: APIRequestContext, site: str, api: RestApi, data: Path) -> None:
    recording = json.loads(api.send("POST", "recordings/", {}, timeout_s=60).data)["id"]
    [file] = (data / "recordings").glob(f"{recording}*.gz")
    with file.open("ab") as end:
        end.write(gzip.compress(b" " * ((1 << 20) - 1) + b"\n", 0) * 101)
    answer = request.get(f"{site}/api/recordings/{recording}/download/")
    assert answer.status == 200
    assert int(answer.headers["content-length"]) > 100 << 20


def test_one_click_in_jupyterlab_opens_a_bank_that_only_its_owner_reaches(tmp_path: Path) -> None:
    [port], jupyter_token, home = ports.free_ports(1), secrets.token_hex(16), tmp_path / "home"
    home.mkdir()
    command = [install_jupyter(tmp_path / "venv"), "--no-browser", "--allow-root", f"--port={port}"]
    command += ["--ip=127.0.0.1", f"--ServerApp.base_url={HUB_USER}/", "--LabApp.news_url=None"]
    command += ["--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate"]
    command += ["--LabApp.extension_manager=readonly"]  # with these, it asks no other host
    environment = {"HOME": str(home), "PATH": os.environ["PATH"], "JUPYTER_TOKEN": jupyter_token}
    root, data = f"http://127.0.0.1:{port}{HUB_USER}", home / ".local" / "share" / "paxos-bank"
    with (tmp_path / "jupyter.log").open("wb") as log:
        jupyter = subprocess.Popen(command, cwd=home, env=environment, stdout=log, stderr=log)
    try:
        until(lambda: scaleout.is_port_open(port), "Jupyter listens")
        with chromium() as browser:
            context = browser.new_context(reduced_motion="reduce")
            context.set_default_timeout(WAIT_MS)
            data.mkdir(mode=0o700, parents=True)
            (data / "nodes.yaml").write_text("misspelt_setting: 1\n", encoding="utf-8")
            refusal = context.request.get(f"{root}/paxos-bank/?token={jupyter_token}")
            assert (refusal.status, "nodes.yaml" in refusal.text()) == (503, True)
            (data / "nodes.yaml").unlink()

            lab = context.new_page()
            lab.goto(f"{root}/lab?token={jupyter_token}")
            with context.expect_page() as opened:
                lab.locator(".jp-LauncherCard", has_text="Paxos Bank").click()
            page = opened.value
            page.locator("#live[data-link=live]").wait_for()
            assert page.url.startswith(f"{root}/paxos-bank/")
            page.goto(f"{root}/paxos-bank/?sender=1&receiver=2&amount=3")
            page.locator("#transfer-form").get_by_role("button", name="Send").click()
            expect(page.locator("#outcome")).to_contain_text("committed", timeout=WAIT_MS)
            assert context.request.post(f"{root}/paxos-bank/api/reset/").status == 403, "CSRF is checked"

            direct, _, token = (data / "url").read_text(encoding="ascii").strip().partition("/?token=")
            page.goto(f"{root}/paxos-bank/api/docs/?route=get_nodes")
            expect(page.locator("[data-curl]")).to_contain_text(f"{direct}/api/nodes/", timeout=WAIT_MS)

            requested: list[str] = []
            page.on("request", lambda request: requested.append(request.url))
            page.goto(f"{root}/paxos-bank/manual/", wait_until="networkidle")
            page.get_by_role("link", name="Run it in JupyterLab, or under a path prefix").last.click()
            expect(page.locator("h1")).to_contain_text("JupyterLab", timeout=WAIT_MS)
            assert [url for url in requested if url.startswith("http") and "/paxos-bank/" not in url] == []

            processes = psutil.Process(jupyter.pid).children(recursive=True)
            assert len(processes) > 10
            assert token not in str([process.cmdline() for process in processes])
            assert data.stat().st_mode & 0o077 == 0
            assert RestApi(direct).send("GET", "nodes/", timeout_s=60).status == 401
            assert RestApi(direct, token).send("GET", "nodes/", timeout_s=60).status == 200
            with suppress(HTTPError), build_opener(ProxyHandler({})).open(f"{root}/paxos-bank/") as stranger:
                assert "/login" in stranger.url

            [site] = [process for process in processes if "runsite" in " ".join(process.cmdline())]
            site.kill()
            until(lambda: not is_running(site), "the site is dead")
            until(lambda: context.request.get(f"{root}/paxos-bank/api/nodes/").ok, "the site is back")

            check_a_large_download(context.request, f"{root}/paxos-bank", RestApi(direct, token), data)

            [bank] = psutil.Process(jupyter.pid).children()
            bank.terminate()
            poll = {"Sec-Fetch-Mode": "cors"}
            until(lambda: not is_running(bank), "the bank has stopped")
            until(lambda: context.request.get(page.url, headers=poll).status == 503, "the launcher answers")
            assert not (data / "url").exists(), "an open tab does not start the bank"
            page.goto(f"{root}/paxos-bank/accounts/1/?token={jupyter_token}")
            page.locator("#live[data-link=live]").wait_for()

            context.request.get(f"{root}/logout")
            expect(page.locator("#signed-out")).to_be_visible(timeout=WAIT_MS)
            expect(page.locator("input[type=password]")).to_have_count(0)

            processes = psutil.Process(jupyter.pid).children(recursive=True)
            context.request.post(f"{root}/api/shutdown", headers={"Authorization": f"token {jupyter_token}"})
        until(lambda: not any(map(is_running, processes)), "the bank has stopped with Jupyter")
    finally:
        jupyter.kill()
        jupyter.wait()
    assert token not in (tmp_path / "jupyter.log").read_text(encoding="utf-8")
