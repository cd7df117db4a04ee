"""A node deletes only the names that it writes, and none of a user's copies beside them."""

from contextlib import closing

from tests.storage.faulty import flip_bit
from tests.storage.test_folder import NODE, open_folder, start_and_close


def test_a_restore_and_a_reset_keep_copies_of_an_upload(tmp_path):
    start_and_close(tmp_path, bootstrap=True)
    own = tmp_path / f"node-{NODE}"
    (own / "restored-2.bak").mkdir()
    (own / "restored-2.tar.gz").touch()
    with closing(open_folder(tmp_path)) as folder:
        folder.restore("2", [])
        folder.files.close(folder.begin(3, learner=False).journal.current.fd)
    assert sorted(path.name for path in own.glob("restored*")) == ["restored-2.bak", "restored-2.tar.gz"]


def test_the_recovery_of_a_journal_keeps_files_that_only_end_like_its_own(tmp_path):
    journal = start_and_close(tmp_path, bootstrap=True).journal_folder
    own, others = ("first.new", "00000007.new", "00000007.damaged"), ("notes.new", "copy-of-1.damaged")
    for name in (*own, *others):
        (journal / name).touch()
    flip_bit(journal / "00000001.segment", 10)
    assert start_and_close(tmp_path).loss
    assert tuple(name for name in (*own, *others) if (journal / name).exists()) == others
