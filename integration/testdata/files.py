#!/usr/bin/env python3
"""Writes to files in four ways, and checks at its start that they are of one moment: for tests of standbys.

  files.py DIRECTORY OTHER-DIRECTORY

Step n adds a row to SQLite, stores n through a memory map, writes it with O_DIRECT, and renames a file in the other
directory. The program adds its verdict to DIRECTORY/verdicts, like "ok 1234".
"""
import mmap
import os
import sqlite3
import struct
import sys
import time

PAGE, PAGES, STRIDE = 4096, 4096, 1237


def offset(n):
    return n * STRIDE % PAGES * PAGE


def table(path, flags=0):
    fd = os.open(path, os.O_RDWR | os.O_CREAT | flags)
    os.posix_fallocate(fd, 0, PAGE * PAGES)
    return fd


def last_step(path):
    """Returns the last step that a file has, and fails unless it has exactly the steps up to that."""
    with open(path, "rb") as f:
        data = f.read()
    has = [struct.unpack_from("q", data, page * PAGE)[0] for page in range(PAGES)]
    last = max(has)
    want = [0] * PAGES
    for n in range(max(last - PAGES, 0) + 1, last + 1):
        want[offset(n) // PAGE] = n
    assert has == want, "%s has pages of several moments" % path
    return last


def main(home, other):
    db = sqlite3.connect(home + "/db", isolation_level=None)
    db.executescript("pragma journal_mode=wal; pragma synchronous=off; create table if not exists steps (n integer primary key)")
    mapped = mmap.mmap(table(home + "/mapped"), 0)
    direct, page = table(home + "/direct", os.O_DIRECT), mmap.mmap(-1, PAGE)
    if not os.listdir(other):
        with open(other + "/0", "wb") as f:
            f.write(os.urandom(1 << 20))
    try:
        assert db.execute("pragma integrity_check").fetchone() == ("ok",), "SQLite's file is damaged"
        rows, n = db.execute("select count(*), coalesce(max(n), 0) from steps").fetchone()
        (name,) = os.listdir(other)
        steps = [rows, n, last_step(home + "/mapped"), last_step(home + "/direct"), int(name)]
        assert steps == sorted(steps, reverse=True) and steps[-1] >= n - 1 and rows == n, "the files are at the steps %s" % steps
        verdict = "ok %d" % n
    except (AssertionError, ValueError, sqlite3.Error) as e:
        verdict = "wrong: %s" % e
    with open(home + "/verdicts", "a") as f:
        print(verdict, file=f)
    while verdict.startswith("ok"):
        n = max(n, 1)
        db.execute("insert or ignore into steps values (?)", (n,))
        struct.pack_into("q", mapped, offset(n), n)
        struct.pack_into("q", page, 0, n)
        os.pwrite(direct, page, offset(n))
        os.rename("%s/%s" % (other, name), "%s/%d" % (other, n))
        name, n = n, n + 1
        time.sleep(0.004)


main(*sys.argv[1:])
