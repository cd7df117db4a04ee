"""Mutations of what makes files durable, and of how a start judges them. The virtual bank detects them."""

from consensus.protocol.shape import first_leader_key, shape_of
from consensus.storage import segments, stamp, writer
from consensus.storage.files import Files
from consensus.supervisor import folder


def _replace_file_without(patch, method):
    replace_file = Files.replace_file

    def carelessly(files, path, data):
        with patch.context() as meanwhile:
            meanwhile.setattr(Files, method, lambda *_: None)
            replace_file(files, path, data)

    patch.setattr(Files, "replace_file", carelessly)


def a_file_is_renamed_without_a_sync(patch):
    _replace_file_without(patch, "sync")


def a_new_name_is_not_synced(patch):
    _replace_file_without(patch, "sync_folder")


def backups_and_positions_are_not_synced(patch):
    class Careless(Files):
        def sync(self, fd):
            pass

    patch.setattr(folder, "Files", Careless)


def an_unreadable_segment_is_lost(patch):
    load = segments._load_segment

    def load_or_lose(*arguments):
        try:
            return load(*arguments)
        except OSError:
            return [], "a segment cannot be read"

    patch.setattr(segments, "_load_segment", load_or_lose)


def writes_are_not_marked(patch):
    patch.setattr(writer, "marked", bytes)


def a_start_drops_the_marks(patch):
    patch.setattr(segments, "marked", bytes)


def a_stamp_keeps_its_name(patch):
    renew = stamp.renew
    patch.setattr(stamp, "renew", lambda files, path: stamp.paths(files, path) or renew(files, path))


def the_label_lacks_the_first_leader(patch):
    def without_the_order(topology):
        keys = {first_leader_key(cluster.id) for cluster in topology.clusters}
        return {key: value for key, value in shape_of(topology).items() if key not in keys}

    patch.setattr("consensus.protocol.shape.shape_of", without_the_order)
