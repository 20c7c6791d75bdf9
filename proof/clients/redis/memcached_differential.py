"""Sends the same random requests to Memcached and to a cache, and compares the replies.

CAS numbers must correspond one to one. Times to live are compared in thousands of seconds. What
docs/redis/memcached.md lists as a difference is not drawn. So a release of Memcached before 1.6.45 is not
asked for the newer flags, and a later one gets no malformed requests.
"""

import random
import re
import socket

from proof.clients.processes import require

KEYS = ["a", "b", "c", "{a}d", "\xe9", "k" * 250]
VALUES = ["", "0", "7", "10", "99", " 5 x", "-1", "18446744073709551615", "text", "get a\r\n", "x" * 70_000]
TIMES = ["0", "0", "10000", "30000", "2592000"]
PAST = ["-1", "2592001"]
DELTAS = ["0", "1", "9", "+3", "18446744073709551615"]
BAD_FLAGS = ["!", "Tx", "N", "Rx", "Cx", "F-1", "Jx", "D-1", "M", "MSS", "u u", "P " * 20]
MALFORMED = [
    "", " ", "bogus", "GET a", "get", "gat", "gat 1", "gat x a", "set a", "set a 0 0 -1", "set a 0 0 x noreply",
    "cas a 0 0 1", "set a 0 0 1 2 3", "set a 0 0 1\r\nabc", "set a 0 0 1 noreply\r\nabc", "ms a 1 q\r\nabc", "ms a",
    "ms a x", "mg", "md", "ma", "me", "mx", "mn x", "ma a MX", "ms a 1 MX\r\n1", "mg * b", "md * b", "incr a",
    "incr a -1", "decr a 18446744073709551616", "touch a x", "delete a 1", "delete a 1 noreply", "delete noreply",
    "delete a 0 0 0", "flush_all x", "flush_all 0 0 0", "verbosity", "verbosity 0", "verbosity x", "stats x",
    "shutdown", "md a O" + "o" * 32, "get  a   b ", "get a\nget b", "ms AAE= 1 b k\r\n1", "mg AAE= b k v",
    *(f"{verb} {'k' * 251} 0" for verb in ["get a", "touch", "incr", "delete", "mg", "md", "ma"]),
]

CAS = re.compile(r"^(VALUE \S+ \d+ \d+ |(?:HD|VA)[^\r]*? c)([1-9]\d*)", re.MULTILINE)
TTL = re.compile(r"(?<= t)\d+")


class Peer:
    """A connection. In requests and replies, `<n>` stands for the nth CAS number that it has seen."""

    def __init__(self, port: int, host: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection((host, port), timeout=60)
        self.numbers = ["0", "18446744073709551615"]
        self.indexes: dict[str, int] = {}
        self.version: tuple[int, ...] = ()

    def name(self, found: re.Match[str]) -> str:
        if found[2] not in self.indexes:
            self.indexes[found[2]] = len(self.numbers)
            self.numbers.append(found[2])
        return f"{found[1]}<{self.indexes[found[2]]}>"

    def ask(self, request: str) -> str:
        request = re.sub(r"<(\d+)>", lambda found: self.numbers[int(found[1])], request)
        self.socket.sendall(f"{request}\r\nversion\r\n".encode("latin-1"))
        reply = ""
        while not re.search(r"VERSION .*\r\n$", reply[-40:]):
            piece = self.socket.recv(1 << 20)
            require(piece, f"the connection is closed after {request[:200]!r}: {reply[:200]!r}")
            reply += piece.decode("latin-1")
        reply, _, version = reply.rpartition("VERSION")
        self.version = tuple(int(number) for number in re.findall(r"\d+", version))
        reply = CAS.sub(self.name, reply)
        return TTL.sub(lambda found: str(round(int(found[0]), -3)), reply)


def draw(source: random.Random, key: str, cas: str, is_recent: bool) -> str:
    pick = source.choice

    def flags(choices: str, newer: str = "") -> str:
        chosen = source.sample(f"k q Otag {choices} {newer if is_recent else ''}".split(), source.randrange(6))
        return " ".join(chosen + ([pick(BAD_FLAGS[:-1])] if source.random() < 0.05 and not is_recent else []))

    # `ms` with `I` compares CAS numbers, so a chosen one is greater than all that either server generates.
    new_cas = f"E{source.randrange(1 << 62, 1 << 63)}"
    delta = pick(DELTAS).removeprefix("+" if is_recent else "")
    arithmetic = flags(f"c t v J8 C{cas} D{delta} M{pick('I+D-')} T{pick(TIMES)} N{pick(TIMES)}", new_cas)
    if not is_recent and "N" in arithmetic:
        # Older releases ignore this flag when they create the item.
        arithmetic = arithmetic.replace("q", "")
    storage_flags = flags(f"c I F5 C{cas} T{pick(TIMES)} M{pick('SERAP')}", f"s N{pick(TIMES)} {new_cas}")
    tombstone = f"md {key} x {pick(['I', new_cas])} " + flags(f"C{cas} T{pick(TIMES)} F7")
    malformed = [*MALFORMED, f"{pick(['mg', 'md', 'ma'])} a {BAD_FLAGS[-1]}"]

    is_huge = source.random() < 0.005
    value = "x" * (1 << 20) if is_huge else pick(VALUES)
    stored = f"{key} {pick([0, 1, 2**32 - 1])} {pick(TIMES * 2 + PAST)} {len(value)}"
    noreply = pick(["", "", "", " noreply"])
    keys = " ".join(source.choices(KEYS, k=source.randint(1, 4)))
    times = f"T{pick(TIMES)} N{pick(TIMES)}"
    storage = [
        f"set {stored}{noreply}",
        f"{pick(['add', 'replace', 'append', 'prepend'])} {stored}{noreply}",
        f"cas {stored} {cas}{noreply}",
        f"ms {key} {len(value)} " + ("" if is_huge else storage_flags),
    ]
    return pick([
        *(f"{line}\r\n{value}" for line in storage),
        f"{pick(['get', 'gets'])} {keys}",
        f"{pick(['gat', 'gats'])} {pick(TIMES)} {keys}",
        f"{pick(['incr', 'decr'])} {key} {delta}{noreply}",
        pick([f"touch {key} {pick(TIMES + PAST)}", f"delete {key}{pick(['', ' 0'])}"]) + noreply,
        f"mg {key} " + flags(f"c f s t v R20000 {times}", f"C{cas} {new_cas}"),
        f"md {key} " + flags(f"I C{cas} T{pick(TIMES)}", new_cas),
        f"ma {key} {arithmetic}",
        pick([*([tombstone] * 50 if is_recent else malformed), f"flush_all{noreply}"]),
    ])


def compare(oracle: Peer, cache: Peer, seed: int, steps: int) -> None:
    source = random.Random(seed)
    history: list[str] = []

    def ask(request: str) -> str:
        history.append(repr(request[:400]))
        expected = oracle.ask(request)
        found = cache.ask(request)
        difference = f"seed {seed}: Memcached says {expected[:400]!r}, the cache {found[:400]!r}"
        require(found == expected, "\n".join([*history[-12:], difference]))
        return found

    ask("flush_all")
    is_recent = oracle.version >= (1, 6, 45)
    earlier = {key: ["<0>", "<1>"] for key in KEYS}
    for _ in range(steps):
        key = source.choice(KEYS)
        earlier[key] += re.findall(r"<\d+>", ask(f"gets {key}"))
        cas = source.choice(earlier[key][:2] + earlier[key][-3:] + earlier[key][-1:] * 3)
        ask(draw(source, key, cas, is_recent))
