#!/usr/bin/env python3
"""Measure datasets beside PySpark, DuckDB, Polars, mrjob, a program by hand and a shell, in turn, on the same seeded data.

    cargo build --release                                       # the store
    cargo build --release --bins --example benchmark            # in compute/
    benches/compare.py SCRATCH [--scale 1.0] [--rounds 3] [--jobs words,sort] [--plot FILE.svg]

The peers are installed into SCRATCH, which is kept, with the data. Prints a Markdown table of medians. PySpark needs Java 17;
its time begins when its session is ready. `cluster` is a scheduler and three executors on this machine; `one killed` is the same,
and one of the executors is killed half-way.
"""

import argparse
import hashlib
import os
import pathlib
import resource
import shutil
import statistics
import subprocess
import sys
import threading
import time

from cluster import Cluster

HERE = pathlib.Path(__file__).resolve().parent
PROGRAMS = HERE.parent / "target/release"
OURS, HAND = PROGRAMS / "quorate-compute", PROGRAMS / "examples/benchmark"

GENERATE = """
CREATE MACRO random_below(seed, below) AS (hash(seed) % below)::BIGINT;
CREATE MACRO word(seed) AS 'w' || floor(exp(random_below(seed, 1000000) / 1000000.0 * ln(200000)))::BIGINT;
COPY (SELECT array_to_string([word(x * 10 + i) FOR i IN range(10)], ' ') FROM range({lines}) t(x))
  TO '{data}/text' (FORMAT csv, HEADER false, QUOTE '', DELIMITER '|', PER_THREAD_OUTPUT, FILE_EXTENSION 'txt');
COPY (SELECT random_below(x, 1000000000000) AS id, random_below(x + 7, {names}) AS key, md5(x::VARCHAR) AS value FROM range({rows}) t(x))
  TO '{data}/rows.parquet';
COPY (SELECT x AS key, 'name ' || random_below(x, 10000) AS name FROM range({names}) t(x)) TO '{data}/names.parquet';
COPY (SELECT 'p' || random_below(x, {edges} // 10), 'p' || random_below(x + 3, {edges} // 10) FROM range({edges}) t(x))
  TO '{data}/links.tsv' (FORMAT csv, HEADER false, DELIMITER '\t');
COPY (SELECT 'u' || random_below(x, {rows} // 50), random_below(x + 5, 864000) FROM range({rows}) t(x))
  TO '{data}/log.tsv' (FORMAT csv, HEADER false, DELIMITER '\t');
"""

DUCKDB = {
    "words": "COPY (SELECT word, count(*) AS n FROM (SELECT unnest(string_split(line, ' ')) AS word FROM "
    "read_csv('{data}/text/*', columns={{'line': 'VARCHAR'}}, header=false, delim='|', quote='')) GROUP BY word "
    "ORDER BY n DESC, word) TO '{output}' (FORMAT csv)",
    "sort": "COPY (SELECT * FROM '{data}/rows.parquet' ORDER BY id) TO '{output}' (FORMAT parquet)",
    "join": "COPY (SELECT name, sum(length(value)) FROM '{data}/rows.parquet' JOIN '{data}/names.parquet' USING (key) "
    "GROUP BY name) TO '{output}' (FORMAT csv)",
}

POLARS = {
    "sort": "pl.scan_parquet('{data}/rows.parquet').sort('id').sink_parquet('{output}')",
    "join": "pl.scan_parquet('{data}/rows.parquet').join(pl.scan_parquet('{data}/names.parquet'), on='key')"
    ".group_by('name').agg(pl.col('value').str.len_bytes().sum()).sink_csv('{output}')",
}

# The queries for a cluster, whose output is lines of text.
CLUSTER_QUERIES = {
    "sort": "SELECT * FROM rows ORDER BY id",
    "join": "SELECT name, sum(length(value)) FROM rows JOIN names USING (key) GROUP BY name",
}

# The jobs during which an executor is killed. Their results do not depend on the order of additions.
KILLED = ["words", "sessions"]

SHELL = "cat {data}/text/* | tr ' ' '\\n' | LC_ALL=C sort | uniq -c >{output}"


def commands(data):
    """For each job the programs that do it, ours first."""
    run = lambda *rest: [OURS, "run", *rest, "--output", "{output}"]
    tables = ["--table", f"rows={data}/rows.parquet", "--table", f"names={data}/names.parquet"]
    query = lambda text: [OURS, "sql", text, *tables, "--output", "{output}", "--cluster"]
    links, log = f"{data}/links.tsv", f"{data}/log.tsv"
    pipe = ["mapreduce", "--split-files", "--input", f"{data}/text", "--map", "tr ' ' '\\n'", "--reduce", "uniq -c", "--output", "{output}"]
    all_jobs = {
        "words": {"quorate": run("word-count", f"{data}/text"), "by hand": [HAND, "by-hand", f"{data}/text"]},
        "sort": {"quorate": [HAND, "sort", f"{data}/rows.parquet", "{output}"]},
        "join": {"quorate": [HAND, "join", f"{data}/rows.parquet", f"{data}/names.parquet", "{output}"]},
        "page_rank": {"quorate": run("page-rank", links)},
        "sessions": {"quorate": run("sessions", log)},
        "commands": {
            "quorate": [OURS, *pipe],
            "shell": ["sh", "-c", SHELL.replace("{data}", str(data))],
            "mrjob": [sys.executable, HERE / "mrjob_words.py", "-r", "local", "--output-dir", "{output}", "--no-cat-output", f"{data}/text"],
        },
        "smallest": {"quorate": [OURS, "sql", "SELECT 1"]},
    }
    for job, programs in all_jobs.items():
        if job in CLUSTER_QUERIES:
            programs["cluster"] = query(CLUSTER_QUERIES[job])
        else:
            programs["cluster"] = [*programs["quorate"], "--cluster"]
        if job in KILLED:
            programs["one killed"] = programs["cluster"]
        if job in DUCKDB:
            code = f"import duckdb; duckdb.execute({DUCKDB[job]!r}.format(data={str(data)!r}, output='{{output}}'))"
            programs["DuckDB"] = [sys.executable, "-c", code]
        if job in POLARS:
            programs["Polars"] = [sys.executable, "-c", "import polars as pl; " + POLARS[job].replace("{data}", str(data))]
        if job not in ("commands", "smallest"):
            programs["PySpark"] = [sys.executable, HERE / "spark.py", job, data, "{output}"]
    return all_jobs


def measure(name, command, output):
    """Seconds, and seconds of processor time where the program is one process."""
    for old in output.parent.glob(output.name + "*"):
        shutil.rmtree(old) if old.is_dir() else old.unlink()
    before, begun = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
    words = [str(word).replace("{output}", str(output)) for word in command]
    result = subprocess.run(words, check=False, capture_output=True, text=True)
    seconds, after = time.perf_counter() - begun, resource.getrusage(resource.RUSAGE_CHILDREN)
    if result.returncode:
        sys.exit(f"{name} failed: {words}\n{result.stderr}")
    if name == "PySpark":
        seconds = float(result.stdout.split()[-1])
    return seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def disturbed(cluster, expected, seconds, command, output):
    """Measures a job during which an executor is killed, after half of the seconds that it takes otherwise."""
    killer = threading.Timer(seconds / 2, cluster.kill_one)
    killer.start()
    measured = measure("one killed", command, output)
    killer.join()
    cluster.mend()
    if digest(output) != expected:
        sys.exit("the result of a job is another one after an executor was killed")
    return measured


def digest(output):
    lines = sorted(line for path in output.iterdir() if path.is_file() for line in path.read_bytes().splitlines())
    return hashlib.sha256(b"\n".join(lines)).digest()


def prepare(scratch, scale):
    peers, data = scratch / "peers", scratch / f"data-{scale}"
    if not peers.exists():
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--target", peers]
        subprocess.run([*install, "pyspark>=4", "duckdb", "polars", "mrjob", "matplotlib"], check=True)
    os.environ["PYTHONPATH"] = str(peers)
    sys.path.insert(0, str(peers))
    if not data.exists():
        partial = data.with_name("partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir()
        sizes = {"lines": 14_000_000, "rows": 10_000_000, "names": 1_000_000, "edges": 1_000_000}
        query = GENERATE.format(data=partial, **{name: int(size * scale) for name, size in sizes.items()})
        subprocess.run([sys.executable, "-c", f"import duckdb; duckdb.execute({query!r})"], check=True, stdout=sys.stderr)
        partial.rename(data)
    return data


def rounds(cluster, programs, count, output, job):
    """For each program its measurements, in turn."""
    runs, expected = {name: [] for name in programs}, None
    for _ in range(count):
        for name, command in programs.items():
            if name == "one killed":
                runs[name].append(disturbed(cluster, expected, runs["cluster"][-1][0], command, output))
            else:
                runs[name].append(measure(name, command, output))
            if name == "cluster" and job in KILLED:
                expected = digest(output)
            print(job, name, *runs[name][-1], file=sys.stderr)
    return runs


def plot(medians, path):
    """Bars of seconds, a group for each job."""
    import matplotlib

    matplotlib.use("svg")
    matplotlib.rcParams["svg.hashsalt"] = "quorate"
    from matplotlib import pyplot

    names = list(dict.fromkeys(name for programs in medians.values() for name in programs))
    figure, axes = pyplot.subplots(1, len(medians), figsize=(2.4 * len(medians), 3.2), layout="constrained")
    for at, (job, programs) in zip([axes] if len(medians) == 1 else axes, medians.items()):
        colors = [f"C{names.index(name)}" for name in programs]
        bars = at.barh(list(programs), list(programs.values()), color=colors)
        at.bar_label(bars, fmt="%.1f", padding=2, fontsize=7)
        at.margins(x=0.25)
        at.invert_yaxis()
        at.tick_params(labelsize=7)
        at.set_title(f"{job}, seconds", fontsize=8)
        at.spines[["top", "right"]].set_visible(False)
    figure.savefig(path, metadata={"Creator": None, "Date": None, "Format": None, "Type": None})


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("scratch", type=pathlib.Path)
    arguments.add_argument("--scale", type=float, default=1.0)
    arguments.add_argument("--rounds", type=int, default=3)
    arguments.add_argument("--jobs")
    arguments.add_argument("--plot", type=pathlib.Path)
    arguments = arguments.parse_args()
    scratch = arguments.scratch.resolve()
    data = prepare(scratch, arguments.scale)
    jobs, medians = commands(data), {}
    chosen = arguments.jobs.split(",") if arguments.jobs else jobs
    print("| job | program | seconds | to quorate | processor seconds |\n|---|---|---|---|---|")
    with Cluster(scratch) as cluster:
        for job in chosen:
            runs = rounds(cluster, jobs[job], arguments.rounds, data / "output", job)
            medians[job] = {name: statistics.median(seconds for seconds, _ in measured) for name, measured in runs.items()}
            for name, measured in runs.items():
                seconds = medians[job][name]
                processor = statistics.median(processor for _, processor in measured)
                # These programs work in other processes, whose processor time is not measured.
                processor = "" if name in ("cluster", "one killed", "PySpark") else f"{processor:.1f}"
                print(f"| {job} | {name} | {seconds:.2f} | {seconds / medians[job]['quorate']:.2f} | {processor} |", flush=True)
    if arguments.plot:
        plot(medians, arguments.plot)


main()
