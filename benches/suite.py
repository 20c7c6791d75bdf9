#!/usr/bin/env python3
"""Measure all services beside their genuine peers, and write the results into the documents.

    benches/suite.py --minio FILE --valkey FOLDER --jars FOLDER [SECTION ...]

Each section is stored in docs/benchmarks.json when it ends. The tables of docs/benchmarks.md, the plots and the figures
of README.md are written from that file. docs/benchmarks.md says what is needed, and how each section measures.

A section that fails makes the exit code 1, and the others still run. Listens on loopback and in network
namespaces of its own, and ends what it has started.
"""

import argparse
import contextlib
import json
import math
import multiprocessing
import os
import pathlib
import platform
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from benches import suite_pages
from benches.compute import tpch
from benches.suite_pages import Result
from benches.suite_run import ROUNDS, Options, Run
from benches.suite_sections import SECTIONS
from proof.clients.amqp.servers import RABBITMQ
from proof.clients.processes import QUORATE, ROOT, program, progress, run
from proof.clients.s3.servers import load_generator

# A section is ended when it has exceeded twice its expected duration by this much.
OVERRUN_SECONDS = 300


def build_etcd() -> str:
    if not shutil.which("go"):
        raise SystemExit("building etcd needs Go: install it, or name an etcd with --etcd")
    progress("building etcd")
    file = str(ROOT / "target/benches/etcd")
    # etcd's releases are built without cgo, too.
    command = ["go", "build", "-C", str(ROOT / "benches/etcd/peer"), "-buildvcs=false", "-o", file]
    if subprocess.run(command, check=False, env=os.environ | {"CGO_ENABLED": "0"}).returncode:
        raise SystemExit("etcd could not be built: name one with --etcd")
    return file


def peer_version(peer: str, options: Options) -> str:
    """Exits if the peer, or a tool that its section needs, is missing."""
    if peer == "Kafka":
        for tool in "java", "kcat":
            program(tool)
        for jar in options.jars.glob("kafka_2.13-*.jar"):
            return f"Kafka {jar.stem.partition('-')[2]}"
        raise SystemExit(f"{options.jars} has no jar of Kafka: name their folder with --jars")
    if peer == "RabbitMQ":
        program("java")
        for package in options.rabbitmq.glob("conda-meta/rabbitmq-server-*.json"):
            return f"RabbitMQ {package.name.split('-')[2]}"
        raise SystemExit(f"{options.rabbitmq} is no conda environment with rabbitmq-server: name one with --rabbitmq")
    if peer in ("DuckDB", "Spark"):
        program(str(tpch.PROGRAM))
        for package in options.tpch.glob(f"{'duckdb' if peer == 'DuckDB' else 'pyspark'}-*.dist-info"):
            return f"{peer} {package.stem.partition('-')[2]}"
        raise SystemExit(f"{options.tpch} has no Python package of {peer}: name their folder with --tpch")
    if peer == "MinIO":
        load_generator()
    if peer == "Valkey":
        tool = program(os.path.join(options.valkey, "valkey-benchmark"))
        if "--duration" not in run([tool, "--help"]):
            raise SystemExit(f"{tool} lacks --duration: name the folder of Valkey 9.1 with --valkey")
    name, flag = {
        "etcd": (options.etcd, "--version"),
        "MinIO": (options.minio, "--version"),
        "Valkey": (os.path.join(options.valkey, "valkey-server"), "--version"),
        "nginx": (shutil.which("nginx") or "/usr/sbin/nginx", "-v"),
    }[peer]
    printed = subprocess.check_output([program(name), flag], stderr=subprocess.STDOUT, text=True)
    version = re.search(r"\d+[.-]\d+[.-]\d+", printed)
    return f"{peer} {version[0] if version else 'of an unknown version'}"


def file_system() -> str:
    return run(["df", "--output=fstype", tempfile.gettempdir()]).split()[-1]


def circumstances() -> dict[str, str]:
    git = ["git", "-C", str(ROOT)]
    is_changed = run([*git, "status", "--porcelain", "--", "*.rs", "*.toml", "*.lock"])
    model = re.search(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return {
        "date": time.strftime("%Y-%m-%d"),
        "commit": run([*git, "rev-parse", "--short", "HEAD"]).strip() + (" with changes" if is_changed else ""),
        "machine": f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()}, {memory:.0f} GiB, "
                   f"{file_system()}, Linux {platform.release().split('-')[0]}",
    }


def measure(name: str, options: Options, long_rounds: int) -> Result:
    """Runs a section in a process group and a folder of its own, so that nothing of it outlasts a failure."""
    with tempfile.TemporaryDirectory(prefix="quorate-suite-", ignore_cleanup_errors=True) as folder:
        samples = pathlib.Path(folder, "samples")
        samples.touch()

        def section() -> None:
            os.setsid()
            tempfile.tempdir = folder
            SECTIONS[name].measure(Run(options, samples, long_rounds))

        os.sync()
        child = multiprocessing.get_context("fork").Process(target=section, name=name)
        child.start()
        assert child.pid
        try:
            child.join(2 * SECTIONS[name].seconds + OVERRUN_SECONDS)
            if child.is_alive():
                progress(f"{name} has timed out")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
            child.join()
        for log in pathlib.Path(folder).glob("*/*.log"):
            progress(f"{log.name} ends with: {log.read_text(errors='replace')[-1000:]}")
        rounds: dict[str, list[list[float]]] = {}
        for key, side, value in map(json.loads, samples.read_text().splitlines()):
            rounds.setdefault(key, [[], []])[side].append(value)
    return {"is_complete": child.exitcode == 0, "rounds": rounds}


def measure_all(options: Options) -> list[str]:
    """Returns the sections that have failed."""
    names = options.sections
    if not options.etcd and any("etcd" in SECTIONS[name].peers for name in names):
        options.etcd = build_etcd()
    versions = {name: ", ".join(peer_version(peer, options) for peer in SECTIONS[name].peers) for name in names}
    common = circumstances()
    end = time.monotonic() + 60 * options.minutes
    failed = []
    for position, name in enumerate(names, 1):
        progress(f"== {name} ({position} of {len(names)})")
        begun = time.monotonic()
        reserved = sum(SECTIONS[later].seconds - SECTIONS[later].spare_seconds for later in names[position:])
        long_rounds = ROUNDS if begun + SECTIONS[name].seconds + reserved <= end else ROUNDS - 1
        result = common | {"peer": versions[name] or None} | measure(name, options, long_rounds)
        progress(f"== {name} has {'ended' if result['is_complete'] else 'FAILED'} after {time.monotonic() - begun:.0f} s")
        if not result["is_complete"]:
            failed.append(name)
        if not options.quick and not options.no_store:
            suite_pages.store(name, result)
            suite_pages.write()
        print(f"\n{suite_pages.table(name, result)}\n", flush=True)
    return failed


def parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=f"{', '.join(SECTIONS)} (default: all)")
    parser.add_argument("--program", default=str(QUORATE), help="quorate, built from the checked-out commit unless nothing is stored")
    parser.add_argument("--etcd", default="", help="the program itself, not a script (default: built from benches/etcd/peer)")
    parser.add_argument("--minio", default="minio", help="default: on PATH")
    parser.add_argument("--valkey", default="", help="the folder of Valkey's programs (default: on PATH)")
    parser.add_argument("--jars", type=pathlib.Path, default=".", help="the folder of Kafka's jars, as for benches/kafka/goals.py")
    parser.add_argument("--rabbitmq", type=pathlib.Path, default=RABBITMQ, help="its conda environment, as for benches/amqp/speed.py")
    parser.add_argument("--tpch", type=pathlib.Path, default=ROOT / "target/benches/tpch", help="the folder of the Python packages for TPC-H")
    parser.add_argument("--minutes", type=float, default=math.inf, help="go down to two long rounds if the run would take longer")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="only try the sections, with tiny loads, and store nothing")
    mode.add_argument("--no-store", action="store_true", help="measure at full size, and only print the tables")
    mode.add_argument("--write", action="store_true", help="only write the documents from the stored results")
    mode.add_argument("--check", action="store_true", help="only check that the documents agree with the stored results")
    options = parser.parse_intermixed_args(namespace=Options())
    options.sections = options.sections or list(SECTIONS)
    if unknown := [name for name in options.sections if name not in SECTIONS]:
        parser.error(f"{', '.join(unknown)}: choose from {', '.join(SECTIONS)}")
    return options


def main() -> None:
    options = parse()
    if options.write:
        suite_pages.write()
    elif options.check:
        if stale := [str(path.relative_to(ROOT)) for path in suite_pages.outdated()]:
            sys.exit(f"not as in docs/benchmarks.json: {', '.join(stale)}. Run benches/suite.py --write")
    else:
        options.program = os.path.abspath(program(options.program))
        needed_gb = max(SECTIONS[name].disk_gb for name in options.sections)
        if not options.quick and (file_system() == "tmpfs" or shutil.disk_usage(tempfile.gettempdir()).free < needed_gb * 1e9):
            sys.exit(f"{tempfile.gettempdir()} is not on a disk with {needed_gb} GB free: set TMPDIR")
        for number in signal.SIGTERM, signal.SIGHUP:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, signal.default_int_handler)
        if failed := measure_all(options):
            sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
