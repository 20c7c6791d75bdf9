#!/usr/bin/env python3
"""Measure topics against their goals, beside genuine Kafka and with its own tools as load.

    cargo build --release && benches/kafka/goals.py JARS [NAME ...] [--scale 0.1]

JARS is a folder with `kafka_2.13` and `kafka-tools` of Kafka 4.4 and their dependencies, as Maven's
`dependency:copy-dependencies` fills it. Needs Java, kcat and ss. Prints a Markdown table, and its progress to
standard error. A missed goal is marked. A wrong result makes the exit code 1, and the other measurements still run.
Listens on loopback only, and ends what it has started. The names, of which all run by default:
"""

import argparse
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from benches.kafka import speed as kafka_speed
from proof.clients.kafka import faults as kafka_faults
from proof.clients.kafka.servers import Figure, Options
from proof.clients.processes import QUORATE, Failure, progress

MEASUREMENTS = {it.__name__: it for it in (
    kafka_speed.throughput, kafka_speed.partitions, kafka_speed.batches, kafka_speed.reading, kafka_speed.latency,
    kafka_speed.puts, kafka_speed.idle, kafka_speed.outbox, kafka_faults.crashes, kafka_faults.restart,
    kafka_faults.absence, kafka_faults.membership,
)}


def row(name: str, figure: Figure) -> str:
    def number(value: float | None) -> str:
        if value is None:
            return ""
        return f"{value:,.0f}" if isinstance(value, int) or value >= 100 else f"{value:.2f}"

    unit = 1 if figure.beside is None else figure.beside
    goal = verdict = ""
    if figure.at_least is not None:
        goal = f"at least {figure.at_least:g}"
        verdict = "met" if figure.value >= figure.at_least * unit else "MISSED"
    if figure.at_most is not None:
        goal = f"at most {figure.at_most:g}"
        verdict = "met" if figure.value <= figure.at_most * unit else "MISSED"
    if goal and figure.beside is not None:
        goal = f"a ratio of {goal}"
    ratio = figure.value / figure.beside if figure.beside else None
    cells = name, figure.what, number(figure.value), number(figure.beside), number(ratio), goal, verdict
    return f"| {' | '.join(cells)} |"


def parse() -> tuple[list[str], Options]:
    listed = "".join(f"\n{name:12}{measure.__doc__}" for name, measure in MEASUREMENTS.items())
    parser = argparse.ArgumentParser(description=f"{__doc__}{listed}", formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("jars", type=pathlib.Path)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--scale", type=float, default=1, help="of times and sizes; below 0.1 only tries the script")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--program", type=pathlib.Path, default=QUORATE)
    parser.add_argument("--etcd", default=shutil.which("etcd"), help="for `puts`")
    parser.add_argument("--heap", default="1g", help="of each JVM")
    arguments = vars(parser.parse_intermixed_args())
    names = arguments.pop("names") or list(MEASUREMENTS)
    options = Options(**arguments)
    if unknown := [name for name in names if name not in MEASUREMENTS]:
        parser.error(f"{', '.join(unknown)}: choose from {', '.join(MEASUREMENTS)}")
    if options.scale <= 0 or options.rounds < 1:
        parser.error("--scale and --rounds must be positive")
    if not any(options.jars.glob("kafka-tools*.jar")):
        parser.error(f"{options.jars} has no jar of kafka-tools")
    for program in str(options.program), "java", "kcat", "ss":
        if not shutil.which(program):
            parser.error(f"{program} is not found")
    needed_gb = options.essential(10) + options.scaled(50)
    if shutil.disk_usage(tempfile.gettempdir()).free < needed_gb * 1e9:
        parser.error(f"this scale needs {needed_gb} GB in {tempfile.gettempdir()}: lower it, or set TMPDIR")
    return names, options


def main() -> None:
    names, options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failed = []
    print("| name | figure | quorate | beside | ratio | goal | |\n|---|---|---:|---:|---:|---|---|", flush=True)
    for position, name in enumerate(names, 1):
        progress(f"{name} ({position} of {len(names)})")
        begun = time.monotonic()
        try:
            for figure in MEASUREMENTS[name](options):
                print(row(name, figure), flush=True)
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            progress(f"{name} has failed: {failure}")
            print(f"| {name} | | | | | | FAILED |", flush=True)
            failed.append(name)
        progress(f"{name} took {time.monotonic() - begun:.0f} s")
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
