#!/usr/bin/env python3
"""Writes numbers to databases, and finds out which are there: for tests of data.

  writer.py write NAME FILE   writes 1, 2, 3, … to the service NAME until it is stopped, and notes in
                              FILE each number that was acknowledged
  writer.py read NAME FILE    notes in FILE each number that the replicas of NAME have

NAME begins with what it is: db (PostgreSQL), cache (Redis) or queue (beanstalkd).
"""
import socket
import sys
import time

import psycopg2

TIMEOUT = 5


class Postgres:
    def __init__(self, host):
        self.c = psycopg2.connect(host=host, user="app", password="secret", dbname="postgres", connect_timeout=TIMEOUT,
                                  options="-c statement_timeout=%d000" % TIMEOUT, tcp_user_timeout=TIMEOUT * 1000,
                                  keepalives_idle=1, keepalives_interval=1)  # the server may die before it answers
        self.c.autocommit = True
        self.q = self.c.cursor()

    def prepare(self):
        self.q.execute("create table if not exists numbers (n bigint primary key)")

    def write(self, n):
        self.q.execute("insert into numbers values (%s)", (n,))

    def read(self):
        self.q.execute("select n from numbers")
        return [n for n, in self.q.fetchall()]


class Lines:
    """A protocol of lines."""

    def __init__(self, host):
        self.c = socket.create_connection((host, self.port), TIMEOUT)
        self.f = self.c.makefile("rb")

    def prepare(self):
        pass

    def ask(self, text, want):
        self.c.sendall(text.encode())
        got = self.f.readline().decode().strip()
        if not got.startswith(want):
            raise OSError("answer %r to %r" % (got, text))
        return got


class Redis(Lines):
    port = 6379

    def write(self, n):
        self.ask("SADD numbers %d\r\n" % n, ":1")

    def read(self):
        out = []
        for _ in range(int(self.ask("SMEMBERS numbers\r\n", "*")[1:])):
            self.f.readline()
            out.append(int(self.f.readline()))
        return out


class Beanstalk(Lines):
    port = 11300

    def write(self, n):
        self.ask("put 0 0 3600 %d\r\n%d\r\n" % (len(str(n)), n), "INSERTED")

    def read(self):
        out = []
        while True:
            self.c.sendall(b"reserve-with-timeout 0\r\n")
            if not self.f.readline().startswith(b"RESERVED"):
                return out
            out.append(int(self.f.readline()))


def client(name):
    return next(c for k, c in {"db": Postgres, "cache": Redis, "queue": Beanstalk}.items() if name.startswith(k))


def write(name, path):
    c, n = None, 0
    with open(path, "a", buffering=1) as out:
        while True:
            n += 1
            try:
                if c is None:
                    c = client(name)(name)
                    c.prepare()
                c.write(n)
            except (OSError, psycopg2.Error):
                c = None  # whether this number is there nobody knows
                time.sleep(0.05)
                continue
            out.write("%d\n" % n)
            time.sleep(0.005)  # the machine has other things to do


def read(name, path):
    hosts = {a[4][0] for a in socket.getaddrinfo("tasks." + name, None)}
    with open(path, "w") as out:
        for h in hosts:
            out.writelines("%d\n" % n for n in client(name)(h).read())


{"write": write, "read": read}[sys.argv[1]](*sys.argv[2:])
