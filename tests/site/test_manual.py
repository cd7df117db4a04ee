"""Serving the manual in a checkout, with a shell script as its build. See also process/test_package.py."""

import pytest

PAGE = "<script>hello()</script>"
WRITE = f'mkdir -p "$0/manual" && printf "{PAGE}" > "$0/manual/index.html"'


@pytest.fixture
def build_with(site, settings, tmp_path, monkeypatch):
    settings.BANK_DATA = tmp_path
    return lambda script: monkeypatch.setattr("bankweb.manual.views.BUILD_COMMAND", ("sh", "-c", script))


async def test_readers_see_progress_and_share_one_build(site, build_with, tmp_path, monkeypatch):
    build_with(f'echo >> "$0/builds"; until [ -e "$0/go" ]; do sleep 0.01; done; {WRITE}')
    with monkeypatch.context() as impatient:
        impatient.setattr("bankweb.manual.views.PATIENCE_S", 0)
        for path in ("/manual/", "/manual/tutorial.html"):
            waiting = await site.get(path)
            assert (waiting.status, waiting.headers["refresh"]) == (202, "1")
    (tmp_path / "go").touch()
    assert (await site.get("/manual/")).text == PAGE
    assert (tmp_path / "builds").read_text() == "\n"


async def test_a_failed_or_deleted_manual_is_built_again(site, build_with, tmp_path):
    build_with("echo No space left >&2; exit 1")
    failed = await site.get("/manual/")
    assert failed.status == 503 and "No space left" in failed.text
    build_with(WRITE)
    assert (await site.get("/manual/")).text == PAGE
    (tmp_path / "manual" / "index.html").unlink()
    assert [(await site.get("/manual/")).status for _ in range(2)] == [202, 200]


async def test_only_files_of_the_manual_are_served(site, build_with, tmp_path):
    build_with(WRITE)
    (tmp_path / "beside").touch()
    for name in ("../beside", tmp_path / "beside", "nothing.html", ".", "a\0", "a" * 300):
        assert (await site.get(f"/manual/{name}")).status == 404, name


async def test_a_cached_page_may_still_run_its_scripts(site, build_with):
    """A browser replaces the policy of a cached page with that of the 304."""
    build_with(WRITE)
    first = await site.get("/manual/")
    again = await site.get("/manual/", headers={"if-none-match": first.headers["etag"]})
    assert again.status == 304
    for answer in (first, again):
        assert "script-src 'self' 'sha256-" in answer.headers["content-security-policy"]
