# SPDX-License-Identifier: GPL-2.0-only

import os, sqlite3, sys, tempfile
with tempfile.TemporaryDirectory() as place:
    base = sqlite3.connect(os.path.join(place, "base"))
    base.execute("create table word (line integer, word text)")
    for number, line in enumerate(open(sys.argv[1]).readlines()[:8000]):
        base.executemany("insert into word values (?, ?)", [(number, word) for word in line.split()])
        if number % 1500 == 0:
            base.commit()
    base.execute("create index by_word on word (word)")
    base.commit()
    for row in base.execute("select word, count(*) as n, sum(line) from word group by word order by n desc, word limit 25"):
        print(row)
    print(base.execute("pragma integrity_check").fetchone())
