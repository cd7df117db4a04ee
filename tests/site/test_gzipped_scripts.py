"""Browsers get scripts gzipped, as they are written."""

import gzip

from consensus import project
from tests.site.fakes import Site

STATIC = project.folder() / "static"
GZIP = {"accept-encoding": "gzip, deflate, br"}


async def test_a_browser_gets_a_gzipped_script_and_can_revalidate_it(site: Site) -> None:
    answer = await site.get("/static/js/main.js", headers=GZIP)
    assert (answer.headers["content-encoding"], answer.headers["vary"]) == ("gzip", "Accept-Encoding")
    assert int(answer.headers["content-length"]) == len(answer.body)
    assert gzip.decompress(answer.body) == (STATIC / "js/main.js").read_bytes()
    again = await site.get("/static/js/main.js", headers={**GZIP, "if-none-match": answer.headers["etag"]})
    assert (again.status, again.body) == (304, b"")


async def test_other_clients_ranges_and_libraries_get_the_file_as_it_is(site: Site) -> None:
    source = (STATIC / "js/main.js").read_bytes()
    assert (await site.get("/static/js/main.js")).body == source
    assert (await site.get("/static/js/main.js", headers={**GZIP, "range": "bytes=0-9"})).body == source[:10]
    library = "vendor/uplot/uPlot.iife.min.js"
    answer = await site.get(f"/static/{library}", headers=GZIP)
    assert gzip.decompress(answer.body) == (STATIC / library).read_bytes()


async def test_gzipped_and_plain_script_are_two_representations(site: Site) -> None:
    path, etags = "/static/js/main.js", []
    for headers in ({}, GZIP):
        got, head = await site.get(path, headers=headers), await site.request("HEAD", path, headers=headers)
        assert (head.headers, head.body) == (got.headers, b"")
        etags.append(got.headers["etag"])
    plain, gzipped = etags
    assert (await site.get(path, headers={"if-none-match": gzipped})).status == 200
    assert (await site.get(path, headers={**GZIP, "if-none-match": plain})).status == 200
    resumed = await site.get(path, headers={**GZIP, "range": "bytes=10-", "if-range": gzipped})
    assert (resumed.status, resumed.body) == (200, got.body)
