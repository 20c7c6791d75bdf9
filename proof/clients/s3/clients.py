#!/usr/bin/env python3
"""Check Hadoop's S3A, the AWS SDKs for Java and Go, and minio-go against the object store.

    proof/clients/s3/clients.py --install [--only NAME...]
    proof/clients/s3/clients.py --url http://HOST:PORT [--peer-url http://HOST:PORT] [--only NAME...]

The peer is a MinIO with the same access key, against which each check runs first. Use disposable servers: each check
leaves a bucket behind, some with versions that are LOCKED FOR AN HOUR.

--install fills target/clients/files with about 800 MB. It needs Maven and Go.

The programs in proof/clients/s3/programs take the names of a client and of a check, and exit with 0 if it passes. The
variables S3_URL, S3_KEY and S3_SECRET have their server, and BUCKET the name of a bucket that they create.
"""

import argparse
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import uuid

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import ROOT, Command, Failure, progress, require, run

SOURCES = pathlib.Path(__file__).resolve().with_name("programs")
INSTALLED = ROOT / "target/clients/files"
CHECK_SECONDS = 300

SDK_CHECKS = ["uploads", "listings", "versions", "locks"]
CHECKS = {
    "hadoop": ["files", "magic-committer", "directory-committer"],
    "aws-java": SDK_CHECKS,
    "aws-go": SDK_CHECKS,
    "minio-go": SDK_CHECKS,
}
JAVA_CLASSES = {"hadoop": "Hadoop", "aws-java": "Sdk"}


def install(name: str) -> None:
    folder = INSTALLED / name
    shutil.rmtree(folder, ignore_errors=True)
    if name in JAVA_CLASSES:
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        project = [f"--file={SOURCES}/pom.xml", f"--activate-profiles={name}"]
        run(["mvn", "--quiet", "--batch-mode", *project, goal, f"-DoutputDirectory={folder}"])
        sources = [f"{SOURCES}/{it}.java" for it in (JAVA_CLASSES[name], "Check")]
        run(["javac", "-proc:none", "-encoding", "UTF-8", "-cp", f"{folder}/*", "-d", str(folder), *sources])
    else:
        run(["go", "build", "-C", str(SOURCES), "-buildvcs=false", "-o", f"{folder}/client", "."])


def command(name: str) -> Command:
    folder = INSTALLED / name
    require(folder.exists(), f"{name} is missing; run --install")
    if name in JAVA_CLASSES:
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{folder}/*", JAVA_CLASSES[name]]
    return [f"{folder}/client"]


def execute(words: Command, url: str, options: argparse.Namespace) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "S3_URL": url, "S3_KEY": options.key, "S3_SECRET": options.secret, "BUCKET": f"check-{uuid.uuid4().hex[:12]}",
        "AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }
    with tempfile.TemporaryDirectory(prefix="quorate-clients-") as folder:
        done = subprocess.run(words, cwd=folder, env=environment, check=False, capture_output=True, timeout=CHECK_SECONDS)
    require(done.returncode == 0, f"exit code {done.returncode}\n{done.stderr.decode(errors='replace')[:3000]}")


def passes(name: str, check: str, options: argparse.Namespace) -> bool:
    begun = time.monotonic()
    for url in filter(None, [options.peer_url, options.url]):
        try:
            execute([*command(name), name, check], url, options)
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            print(f"{name}, {check}: FAILED at {url}: {failure}", flush=True)
            return False
    print(f"{name}, {check}: passed in {time.monotonic() - begun:.1f} s", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--install", action="store_true")
    action.add_argument("--url")
    parser.add_argument("--peer-url")
    parser.add_argument("--key", default="quorate", help="default: that of quorate dev")
    parser.add_argument("--secret", default="quorate-dev-secret")
    parser.add_argument("--only", nargs="+", choices=CHECKS, default=list(CHECKS), metavar="NAME", help=", ".join(CHECKS))
    options = parser.parse_args()
    if options.install:
        for name in options.only:
            progress(f"installing {name}")
            install(name)
        return
    require(options.url, "--url is empty")
    results = [passes(name, check, options) for name in options.only for check in CHECKS[name]]
    require(all(results), f"{results.count(False)} of {len(results)} checks have failed")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
