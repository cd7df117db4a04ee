"""Pages and large answers are gzipped, except where that is unsafe or would slow payments."""

import gzip
import threading

import pytest
from django.http import StreamingHttpResponse
from django.middleware import gzip as django_gzip

from tests.site.fakes import FakeBank, Site
from tests.site.test_people import create_user, sign_in_with_password

GZIP = {"accept-encoding": "gzip, deflate, br"}


async def test_a_page_is_gzipped_off_the_event_loop(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    threads, compress = [], django_gzip.compress_string

    def note_thread(content: bytes, **options: int) -> bytes:
        threads.append(threading.current_thread())
        return compress(content, **options)

    monkeypatch.setattr(django_gzip, "compress_string", note_thread)
    await site.sign_in()
    plain, packed = await site.get("/", token=None), await site.get("/", token=None, headers=GZIP)
    assert "content-encoding" not in plain.headers
    assert "Accept-Encoding" in plain.headers["vary"]
    assert int(packed.headers["content-length"]) == len(packed.body) < len(plain.body) // 3
    assert len(gzip.decompress(packed.body)) == pytest.approx(len(plain.body), rel=0.02)
    assert len(threads) == 1 and threads[0] is not threading.current_thread()


@pytest.mark.parametrize("path", ["/api/clusters/", "/static/css/base.css"])
async def test_a_gzipped_answer_has_the_same_content(site: Site, path: str, monkeypatch) -> None:
    monkeypatch.setattr("bankweb.middleware.COMPRESSED_BYTES_MIN", 0)
    packed = await site.get(path, headers=GZIP)
    assert gzip.decompress(packed.body) == (await site.get(path)).body


async def test_payments_and_small_answers_go_as_they_are(site: Site, bank: FakeBank) -> None:
    batch = [{"sender": 1, "receiver": 2, "amount": 1}] * 50
    paid = await site.post("/api/transactions/batch/", batch, headers=GZIP)
    assert len(paid.json["results"]) == 50
    assert (await site.get("/api/accounts/1/", headers=GZIP)).json["id"] == 1


async def test_the_page_that_shows_a_token_is_not_compressed(site: Site, settings) -> None:
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    page = await browser.get("/tokens/", token=None, headers=GZIP)
    assert page.status == 200 and "content-encoding" not in page.headers


async def test_a_stream_goes_as_it_is(rf) -> None:
    from bankweb.middleware import Compression

    async def view(_: object) -> StreamingHttpResponse:
        return StreamingHttpResponse([b"1,2,3\n" * 1_000] * 2, "text/csv")

    assert not (await Compression(view)(rf.get("/", headers=GZIP))).has_header("Content-Encoding")
