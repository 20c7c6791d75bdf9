"""Python's clients for memcached.py. They take `host:port`, and run one round for each line of input."""

import sys

import django
from django.conf import settings
from pymemcache import serde
from pymemcache.client.base import Client

PAGES = {f"page:{number}": {"number": number} for number in range(300)}


def main(address: str) -> None:
    backend = "django.core.cache.backends.memcached.PyMemcacheCache"
    settings.configure(SECRET_KEY="check", CACHES={"default": {"BACKEND": backend, "LOCATION": address}})
    django.setup()
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache

    cache.clear()
    assert cache.set_many(PAGES, None) == [] and cache.add("rounds", 0, None)
    session = SessionStore()
    session.create()
    client = Client(address, serde=serde.pickle_serde)
    client.set("list", [])
    client.set("large", b"x" * 1_000_000)
    _, token = client.gets("list")

    for number, _ in enumerate(sys.stdin):
        assert client.gets("list") == (list(range(number)), token)
        assert client.cas("list", list(range(number + 1)), token)
        assert client.cas("list", [], token) is False
        _, later = client.gets("list")
        assert int(later) > int(token) and len(client.get("large")) == 1_000_000
        token = later

        assert cache.get_many(PAGES) == PAGES and cache.incr("rounds") == number + 1
        session = SessionStore(session.session_key)
        assert session.get("rounds", 0) == number
        session["rounds"] = number + 1
        session.save()
        print(number + 1, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
