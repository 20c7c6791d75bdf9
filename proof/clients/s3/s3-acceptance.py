#!/usr/bin/env python3
"""Runs real S3 clients against a cluster, and checks the semantics of every operation with boto3 and with raw requests.

    proof/clients/s3/s3-acceptance.py --endpoints http://127.0.0.1:2386,http://127.0.0.1:2396 \\
        --key quorate --secret quorate-dev-secret --quorate target/release/quorate [CHECK...]

The clients' Python packages must be on PYTHONPATH, and `aws`, `s3cmd`, `rclone` and `restic` on PATH. Each check has a bucket of its
own. One of them waits a minute for a timeout, beside the others. --only-boto3 needs only `boto3[crt]`, and leaves
that check out.
"""

import argparse
import os
import shlex
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--endpoints", required=True, help="S3 addresses of the members, each with http://, with commas")
    parser.add_argument("--key", required=True, help="id of the root key")
    parser.add_argument("--secret", required=True)
    parser.add_argument("--quorate", required=True, help="the command that creates access keys, with its flags")
    parser.add_argument("--jobs", type=int, default=4)
    parser.add_argument("--only-boto3", action="store_true", help="leave out the modules `clients` and `wire`")
    parser.add_argument("checks", nargs="*", help="names of checks or of their modules; all if there are none")
    return parser.parse_args()


def isolate(folder: str) -> None:
    """No client may find settings of this machine, or ask a cloud for some."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "RCLONE_", "RESTIC_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(HOME=folder, AWS_EC2_METADATA_DISABLED="true")


def main(folder: str) -> int:
    arguments = parse_arguments()
    isolate(folder)
    from proof.clients.s3.s3_acceptance import (
        acls,
        answers,
        buckets,
        denials,
        documents,
        encryption,
        extensions,
        forms,
        locks,
        object_fields,
        objects,
        policy_conditions,
        rights,
        sources,
        wire,
    )
    from proof.clients.s3.s3_acceptance.setting import Check, Setting

    def run(number: int, check: Check) -> bool:
        began, endpoints = time.monotonic(), arguments.endpoints.split(",")
        own = Path(folder, check.__name__)
        own.mkdir()
        first = number % len(endpoints)
        try:
            key = (arguments.key, arguments.secret)
            with Setting(endpoints[first:] + endpoints[:first], key, shlex.split(arguments.quorate), own) as setting:
                check(setting)
            failure = ""
        except Exception:  # noqa: BLE001 (whatever a client raises fails its check, and the others go on)
            failure = traceback.format_exc()
        print(
            f"{'FAILED' if failure else 'ok':6} {time.monotonic() - began:5.1f} s  {check.__name__}\n{failure}",
            end="",
            flush=True,
        )
        return not failure

    modules = [locks, objects, buckets, rights, policy_conditions, acls, denials, documents, sources, extensions]
    modules += [answers, forms]
    modules += [encryption, object_fields]
    if not arguments.only_boto3:
        from proof.clients.s3.s3_acceptance import clients

        # The slow checks begin first.
        modules = [wire, clients, *modules]
    named = [(check, {check.__name__, it.__name__.split(".")[-1]}) for it in modules for check in it.CHECKS]
    if unknown := set(arguments.checks).difference(*(names for _, names in named)):
        sys.exit(f"there is no check {', '.join(unknown)}")
    checks = [check for check, names in named if not arguments.checks or names & set(arguments.checks)]
    with ThreadPoolExecutor(arguments.jobs) as pool:
        passed = sum(pool.map(run, range(len(checks)), checks))
    print(f"{passed} of {len(checks)} checks have passed")
    return int(passed < len(checks))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        sys.exit(main(scratch))
