# SPDX-License-Identifier: GPL-2.0-only

import multiprocessing, os, sqlite3, tempfile
def count(path):
    base = sqlite3.connect(path, timeout=300, isolation_level=None)
    for _ in range(40):
        base.execute("begin immediate")
        base.execute("update counter set value = value + 1")
        base.execute("commit")
if __name__ == "__main__":
    for mode in ("delete", "wal"):
        with tempfile.TemporaryDirectory() as place:
            path = os.path.join(place, "base")
            base = sqlite3.connect(path, isolation_level=None)
            base.execute("pragma journal_mode = " + mode)
            base.execute("create table counter (value integer)")
            base.execute("insert into counter values (0)")
            writers = [multiprocessing.Process(target=count, args=(path,)) for _ in range(3)]
            for writer in writers:
                writer.start()
            for writer in writers:
                writer.join()
            print(mode, *base.execute("select value from counter").fetchone(), *base.execute("pragma integrity_check").fetchone())
