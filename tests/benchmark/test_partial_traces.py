"""Files without times or amounts, rows of value 0, and the names that a file's accounts have."""

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.trace import ParseOptions, prepare
from consensus.benchmark.replay.transfers import Transfers
from consensus.cli.bench.replay import describe_trace


def read(tmp_path, text, numbering=None, **reading):
    (tmp_path / "trace").write_bytes(text if isinstance(text, bytes) else text.encode())
    trace = prepare(str(tmp_path / "trace"), str(tmp_path), ParseOptions(**reading), numbering=numbering)
    return trace, [(due.legs[0], due.legs[2], due.legs[3]) for due in Transfers(trace.path).dues()]


@pytest.mark.parametrize(
    ("text", "columns", "transfers"),
    [
        ("5 2\n2 3\n3 1\n", "", [(5, 2, 1), (2, 3, 1), (3, 1, 1)]),
        ("# Edges from a crawl to a file\n5\t2\n\n# more\n2\t3\n", "", [(5, 2, 1), (2, 3, 1)]),
        ("5 2\n# the second day\n2 3\n", "", [(5, 2, 1), (2, 3, 1)]),
        ("ann,bob\nbob,cy\n", "", [(1, 2, 1), (2, 3, 1)]),
        (",sender,recipient,0,amount,\n,x,y,0,7,\n,y,z,0,2,\n", "", [(1, 2, 7), (2, 3, 2)]),
        ("time,from,to\n9,1,2\n4,3,1\n", "", [(3, 1, 1), (1, 2, 1)]),
        ("Sent from here to there\nsrc,dst,note\n4,2,x\n", "", [(4, 2, 1)]),
        ("5 2 9\n2 3 4\n", "from=1,to=2,amount=3", [(5, 2, 9), (2, 3, 4)]),
        ("who,whom,why\nann,bob,rent\n", "from=1,to=2", [(1, 2, 1)]),
    ],
)
def test_times_and_amounts_are_optional(tmp_path, text, columns, transfers):
    assert read(tmp_path, text, columns=columns)[1] == transfers


def test_a_long_file_without_times_keeps_its_order(tmp_path):
    pairs = [(1 + row * 7 % 4_000, 4_001 + row % 3_000) for row in range(200_000)]
    _, transfers = read(tmp_path, "".join(f"{payer} {payee}\n" for payer, payee in pairs))
    assert [transfer[:2] for transfer in transfers] == pairs


def test_rows_of_value_zero_count_on_request_and_the_notice_names_the_option(tmp_path):
    text = "sender,receiver,value,timestamp\na,b,0,1600000000\na,c,0.00,1600000001\n"
    trace, transfers = read(tmp_path, text + "b,c,5,1600000002\n")
    assert len(transfers) == 1 and "--zero-values count" in "".join(describe_trace(trace, 1))
    with pytest.raises(LoadError, match="--zero-values count"):
        read(tmp_path, text)
    trace, transfers = read(tmp_path, text, counts_zeros=True)
    assert transfers == [(1, 2, 1), (1, 3, 1)] and trace.balance >= 2


def test_names_have_one_spelling_and_the_busiest_payer_is_known(tmp_path):
    names = []
    text = 'payer,payee\n0xAB,"Lee, Ann"\n7.0,M\xfcller\n7,0xab\n7,M\xf6ller\n'.encode("cp1252")
    trace, transfers = read(tmp_path, text, lambda found: names.extend(found) or range(11, 11 + len(found)))
    assert names == ["0xab", "Lee, Ann", "7", "Müller", "Möller"]
    assert transfers == [(11, 12, 1), (13, 14, 1), (13, 11, 1), (13, 15, 1)]
    assert (trace.busiest_payer, trace.busiest_payments) == ("7", 3)
