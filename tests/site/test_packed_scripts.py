"""Browsers get smaller scripts, which mean the same as their sources."""

import gzip
import json
import subprocess

from bankweb.packed_scripts import packed
from consensus import project
from tests.programs import require_nodejs
from tests.site.fakes import Site

STATIC = project.folder() / "static"
GZIP = {"accept-encoding": "gzip, deflate, br"}
CHANGED_SCRIPT = """
import { json } from "node:stream/consumers";
import { transformSync } from "esbuild";
const meaning = (source) => transformSync(source, { minifyWhitespace: true, legalComments: "none" }).code;
const changed = (await json(process.stdin)).filter(([, source, sent]) => meaning(source) !== meaning(sent));
console.log(JSON.stringify(changed.map(([name]) => name)));
"""


def test_packing_changes_no_script_and_no_line_number() -> None:
    sources = {str(path): path.read_bytes() for path in (STATIC / "js").rglob("*.js")}
    assert len(sources) > 100
    sources["a literal that looks like a comment"] = b"export const text = `a\n// b\nc`;\n"
    rows = [
        (name, source.decode(), gzip.decompress(packed(source, is_ours=True)).decode())
        for name, source in sources.items()
    ]
    assert all(source.count("\n") == sent.count("\n") for _, source, sent in rows)
    require_nodejs()
    command = ["node", "--input-type=module", "--eval", CHANGED_SCRIPT]
    changed = subprocess.check_output(command, input=json.dumps(rows), text=True, cwd=project.folder())
    assert json.loads(changed) == ["a literal that looks like a comment"]


async def test_a_browser_gets_a_packed_script_and_can_revalidate_it(site: Site) -> None:
    answer = await site.get("/static/js/main.js", headers=GZIP)
    assert (answer.headers["content-encoding"], answer.headers["vary"]) == ("gzip", "Accept-Encoding")
    assert int(answer.headers["content-length"]) == len(answer.body)
    assert gzip.decompress(answer.body).lstrip().startswith(b"import{")
    again = await site.get("/static/js/main.js", headers={**GZIP, "if-none-match": answer.headers["etag"]})
    assert (again.status, again.body) == (304, b"")


async def test_other_clients_ranges_and_libraries_get_the_file_as_it_is(site: Site) -> None:
    source = (STATIC / "js/main.js").read_bytes()
    assert (await site.get("/static/js/main.js")).body == source
    assert (await site.get("/static/js/main.js", headers={**GZIP, "range": "bytes=0-9"})).body == source[:10]
    library = "vendor/uplot/uPlot.iife.min.js"
    answer = await site.get(f"/static/{library}", headers=GZIP)
    assert gzip.decompress(answer.body) == (STATIC / library).read_bytes()


async def test_packed_and_plain_script_are_two_representations(site: Site) -> None:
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
