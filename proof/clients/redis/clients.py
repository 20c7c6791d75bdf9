#!/usr/bin/env python3
"""Check Redis's clients, and libraries that are built on them, against a cache.

    proof/clients/redis/clients.py --install [--only NAME...]
    proof/clients/redis/clients.py --url redis://HOST:PORT [--peer-url redis://HOST:PORT] [--only NAME...]

The peer is a Valkey, against which each check runs first. The tests of fakeredis run only with a peer: of those that
it passes, 97 % must pass. Use disposable servers without a password: these tests DELETE ALL KEYS and change the users.

--install fills target/clients/cache. It needs Maven, Go, npm and pip, and root if a package of Debian is missing.

The programs in proof/clients/redis/programs take the name of a check, and exit with 0 if it passes. The variable REDIS_URL
has their server, and PREFIX a new name for their keys.
"""

import argparse
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from xml.etree import ElementTree

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import Command, Failure, progress, require, run
from proof.clients.redis.exporter import check_exporter
from proof.clients.redis.kits import INSTALLED, KIT_OF, install, new_prefix, started

CHECK_SECONDS = 120
SUITE_SECONDS = 3600
LEAST_SHARE = 0.97


def address(url: str) -> tuple[str, int]:
    found = re.fullmatch(r"redis://([\w.-]+):(\d+)", url)
    if not found:
        raise SystemExit(f"{url} does not have the form redis://HOST:PORT")
    return found[1], int(found[2])


def execute(name: str, words: Command, url: str, seconds: int, codes: tuple[int, ...] = (0,)) -> None:
    with tempfile.TemporaryFile() as log, started(name, words, url, new_prefix(), stdout=log, stderr=log) as process:
        try:
            outcome = f"exit code {process.wait(seconds)}"
        except subprocess.TimeoutExpired:
            outcome = f"no result in {seconds} s"
        log.seek(0)
        require(process.returncode in codes, f"{outcome}\n{log.read().decode(errors='replace')[-6000:]}")


def unpack_tests(folder: pathlib.Path, url: str) -> list[pathlib.Path]:
    """Returns the files of fakeredis's tests that need no module, with `url` in the place of their fixed address."""
    archives = list(INSTALLED.glob("fakeredis/*.tar.gz"))
    require(archives, "the tests are missing; run --install")
    run(["tar", "--extract", "--strip-components=1", f"--file={archives[0]}", f"--directory={folder}"])
    patterns = "test_mixins/**/test_*.py", "test_async/test_*.py", "test_keyspace_notifications.py"
    files = [file for pattern in patterns for file in folder.glob(f"test/{pattern}")]
    # Fields expire only since Redis 7.4, but these tests are not skipped for older releases.
    files.remove(folder / "test/test_mixins/test_hash_expire_commands.py")
    host, port = address(url)
    for file in [*files, folder / "test/conftest.py"]:
        text = re.sub(r"\b6390\b", str(port), file.read_text()).replace('"localhost"', f'"{host}"')
        # Without these fields of INFO, Valkey counts as Redis 7.2, so both servers get the same tests.
        file.write_text(re.sub('"(server_name|valkey_version)" in client_info', "False", text))
    # A test of users that fails can lock all later tests out.
    return sorted(files, key=lambda file: ("_acl_" in file.name, file))


def run_tests(url: str) -> dict[str, str]:
    """Returns for each test of fakeredis why it has not passed, or an empty text."""
    with tempfile.TemporaryDirectory(prefix="quorate-fakeredis-") as folder:
        files = unpack_tests(pathlib.Path(folder), url)
        flags = ["-q", "-m", "real", "--tb=line", "--timeout=30", f"--junit-xml={folder}/report.xml"]
        execute("fakeredis", [*flags, *map(str, files)], url, SUITE_SECONDS, codes=(0, 1))
        reasons: dict[str, str] = {}
        for case in ElementTree.parse(f"{folder}/report.xml").iter("testcase"):
            name = f"{case.attrib['classname'].removeprefix('test.')}::{case.attrib['name']}"
            reasons[name] = reasons.get(name) or " ".join(f"{it.tag}: {it.get('message')}" for it in case)
        return reasons


def check_fakeredis(url: str, peer_url: str) -> None:
    expected = [name for name, reason in run_tests(peer_url).items() if not reason]
    require(expected, "the peer passes no test")
    reasons = dict.fromkeys(expected, "not run") | run_tests(url)
    failed = [name for name in expected if reasons[name]]
    for name in failed:
        print(f"  {name}: {reasons[name].splitlines()[0][:200]}")
    passed = len(expected) - len(failed)
    print(f"fakeredis: {passed:,} of the {len(expected):,} tests that the peer passes, {passed / len(expected):.1%}")
    require(passed >= LEAST_SHARE * len(expected), f"less than {LEAST_SHARE:.0%} pass")


def passes(name: str, url: str, peer_url: str | None) -> bool:
    begun = time.monotonic()
    server = url
    try:
        if name == "fakeredis":
            assert peer_url
            check_fakeredis(url, peer_url)
        else:
            for server in filter(None, [peer_url, url]):
                if name == "redis_exporter":
                    check_exporter(*address(server))
                else:
                    execute(name, [name], server, CHECK_SECONDS)
    except (Failure, OSError) as failure:
        print(f"{name}: FAILED at {server}: {failure}", flush=True)
        return False
    print(f"{name}: passed in {time.monotonic() - begun:.1f} s", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--install", action="store_true")
    action.add_argument("--url")
    parser.add_argument("--peer-url")
    parser.add_argument("--only", nargs="+", choices=list(KIT_OF), metavar="NAME", help=", ".join(KIT_OF))
    options = parser.parse_args()
    names = options.only or list(KIT_OF)
    if options.install:
        for kit in dict.fromkeys(KIT_OF[name] for name in names):
            progress(f"installing {kit}")
            install(kit)
        return
    for url in options.url, options.peer_url or options.url:
        address(url)
    if "fakeredis" in names and not options.peer_url:
        require(not options.only, "fakeredis needs --peer-url")
        print("fakeredis: skipped, since it needs --peer-url")
        names.remove("fakeredis")
    failed = [name for name in names if not passes(name, options.url, options.peer_url)]
    require(not failed, f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
