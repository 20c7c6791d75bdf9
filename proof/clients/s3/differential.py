#!/usr/bin/env python3
"""Send the same random requests to quorate and to MinIO, and compare the answers.

Status, error code, headers and every element are compared; differences.py lists what may differ, and why. The run
also fails if an operation has never succeeded. It starts both servers, and needs botocore and openssl.

Requests come in episodes, each with a bucket and a seed of its own. An episode ends early if only one server has made a
change. Afterwards the comparison is tested itself: differences are planted in answers that had passed.
"""

import argparse
import collections
import dataclasses
import itertools
import pathlib
import re
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.processes import program, run
from proof.clients.s3.differences import ABSENT, CASES, Case, Difference, cases_of
from proof.clients.s3.differential_choices import NEVER_SET, OPERATIONS
from proof.clients.s3.differential_requests import Bucket
from proof.clients.s3.differential_wire import Endpoint, Fields, Request
from proof.clients.s3.servers import Minio, Quorate

EPISODE_REQUESTS = 80
DAY_SECONDS = 86_400
BEGUN = time.time()

# These belong to HTTP, or name the product.
NOT_COMPARED = {"connection", "server"}
# Each server has its own text for these, so only their presence is compared.
OWN_TEXTS = re.compile(r"x-amz-request-id|x-amz-id-2|/RequestId|/HostId|.*/Message|.*/(Owner|Initiator|Grantee)/(ID|DisplayName)")
# Each server has its own ids, but an id must always meet the same one.
IDS = re.compile(r".*(version-id|(Version|Upload)Id(Marker)?)")
TIMES = {
    r"\d{4}-\d\d-\d\dT[\d:.]+Z": ("ISO", datetime.fromisoformat),
    r"\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT": ("HTTP", parsedate_to_datetime),
}


def is_success(answer: Fields) -> bool:
    return answer["outcome"].isdigit() and int(answer["outcome"]) < 400


def normalized(field: str, value: str) -> str:
    if value and value != ABSENT and OWN_TEXTS.fullmatch(field):
        return "text"
    for pattern, (form, parse) in TIMES.items():
        if re.fullmatch(pattern, value):
            days, seconds = divmod(parse(value).timestamp() - BEGUN + 1, DAY_SECONDS)
            is_relative = 0 <= days < 10 and seconds <= time.time() - BEGUN + 2
            return f"{form} now+{days:.0f}d" if is_relative else f"{form} {parse(value).isoformat()}"
    return value


class Names:
    """For each id, token and opaque ETag of Quorate, that of MinIO."""

    def __init__(self) -> None:
        self.theirs: dict[str, str] = {}

    def learn(self, request: Request, ours: Fields, theirs: Fields) -> None:
        for field in ours.keys() & theirs.keys():
            our, their = ours[field].strip('"'), theirs[field].strip('"')
            if {our, their} & {"", "null"}:
                continue
            if field == "/NextContinuationToken":
                self.theirs[our] = their
            elif IDS.fullmatch(field) and their not in self.theirs.values():
                self.theirs.setdefault(our, their)
            elif field in ("etag", "/ETag") and is_write(request) and has_opaque_etag(request, ours):
                self.theirs[our] = their

    def translated(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self.translated(it) for name, it in value.items()}
        if isinstance(value, list):
            return [self.translated(it) for it in value]
        if isinstance(value, str):
            return self.theirs.get(value) or re.sub(r"[\w.-]{8,}", lambda it: self.theirs.get(it[0], it[0]), value)
        return value

    def differences(self, ours: Fields, theirs: Fields) -> Iterator[Difference]:
        fields = ours.keys() | theirs.keys() if ours["outcome"] == theirs["outcome"] else {"outcome"}
        for field in sorted(fields - NOT_COMPARED):
            our, their = (normalized(field, answer.get(field, ABSENT)) for answer in (ours, theirs))
            if our != their and self.translated(our) != their:
                yield Difference(re.sub(r"\[\d+]", "", field), our, their)


def is_write(request: Request) -> bool:
    return not request.operation.startswith(("Get", "Head", "List"))


def has_opaque_etag(request: Request, answer: Fields) -> bool:
    """Amazon promises no MD5 with a customer's key, or for an upload in parts (API_Object). Plain parts are compared anyway."""
    is_in_parts = "UploadId" in request.parameters
    return "SSECustomerKey" in request.parameters or is_in_parts and "x-amz-server-side-encryption" in answer


class Comparison:
    def __init__(self, ours: Endpoint, theirs: Endpoint) -> None:
        self.ours = ours
        self.theirs = theirs
        self.excuses = dict.fromkeys(CASES, 0)
        self.counts: collections.Counter[str] = collections.Counter()
        self.unproven = set(OPERATIONS)
        self.failures: dict[str, list[str]] = collections.defaultdict(list)

    def excuse(self, request: Request, ours: Fields, difference: Difference) -> Case | None:
        covering = (it for it in cases_of(difference.field) if it.covers(request.text, ours["outcome"], difference))
        return max(covering, key=lambda it: it.diverges, default=None)

    def episode(self, seed: int, number: int, most: int, is_verbose: bool) -> None:
        bucket = Bucket(f"episode-{number:05}", f"{seed}/{number}")
        names = Names()
        for request in itertools.islice(bucket.requests(EPISODE_REQUESTS), most):
            ours = self.ours.send(request)
            theirs = self.theirs.send(dataclasses.replace(request, parameters=names.translated(request.parameters)))
            if is_verbose:
                print(f"{request.text}\n  quorate: {ours}\n  MinIO:   {theirs}")
            names.learn(request, ours, theirs)
            self.counts.update(sent=1, refused=not is_success(ours), equal=ours["outcome"] == theirs["outcome"])
            if is_success(ours):
                bucket.learn(request, ours)
            is_unset = request.operation in NEVER_SET and re.fullmatch(r"404 .*Configuration.*", ours["outcome"])
            if (is_success(ours) or is_unset) and request.operation in self.unproven:
                self.unproven.remove(request.operation)
                self.plant(request, names, ours, theirs)
            if not self.compare(request, names, ours, theirs):
                return

    def compare(self, request: Request, names: Names, ours: Fields, theirs: Fields) -> bool:
        """Records the differences. Returns true if the episode can go on."""
        can_go_on = True
        for found in names.differences(ours, theirs):
            if excuse := self.excuse(request, ours, found):
                self.excuses[excuse] += 1
                can_go_on &= not excuse.diverges
            else:
                kind = f"{request.operation}, {ours['outcome']}, {found.field}"
                self.failures[kind].append(f"quorate {found.ours!r}, MinIO {found.theirs!r}: {request.text}")
                can_go_on &= not is_write(request) or is_success(ours) == is_success(theirs)
        return can_go_on

    def plant(self, request: Request, names: Names, ours: Fields, theirs: Fields) -> None:
        """Changes each field on which the servers agree, and adds one. Neither an id nor an excuse may hide that."""
        fields = ["outcome"]
        if ours["outcome"] == theirs["outcome"]:
            fields = [it for it in ours if names.translated(ours[it]) == theirs.get(it) and not OWN_TEXTS.fullmatch(it)]
            fields.append("x-amz-planted")
        known = set(names.differences(ours, theirs))
        for field in sorted(set(fields) - NOT_COMPARED):
            self.counts.update(planted=1)
            found = set(names.differences(ours | {field: "planted"}, theirs)) - known
            if all(self.excuse(request, ours, it) for it in found):
                self.failures["a planted difference is not found"].append(f"{field}: {request.text}")

    def report(self) -> None:
        for kind, examples in sorted(self.failures.items()):
            print(f"{kind} ({len(examples)} times)\n  {examples[0]}")
        counts = self.counts
        print(f"{counts['sent']:,} requests: {counts['refused']:,} refused, {counts['equal']:,} with equal status and code")
        print(f"{len(OPERATIONS) - len(self.unproven)} of {len(OPERATIONS)} operations have succeeded")
        print(f"{sum(map(bool, self.excuses.values()))} of {len(self.excuses)} listed differences have occurred")
        print(f"{counts['planted']} differences were planted; {sum(map(len, self.failures.values()))} failures")


def make_certificate(folder: str) -> None:
    run(["openssl", "req", "-x509", "-newkey=ec", "-pkeyopt=ec_paramgen_curve:P-256", "-noenc", "-subj=/CN=test",
         "-addext=subjectAltName=IP:127.0.0.1", f"-keyout={folder}/private.key", f"-out={folder}/public.crt"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=program, help="the binary")
    parser.add_argument("--minio", type=program, default="minio", help="default: on PATH")
    parser.add_argument("--requests", type=int, default=5_000)
    parser.add_argument("--members", type=int, default=1, help="of quorate's cluster")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--episode", type=int, help="run only this one, and print its requests and answers")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-certificates-") as folder:
        make_certificate(folder)
        with (
            Quorate(options.quorate, options.members, has_master_key=True, certificates=folder) as quorate,
            Minio(options.minio, has_master_key=True, certificates=folder) as minio,
        ):
            comparison = Comparison(*(Endpoint(it.s3_ports[0], f"{folder}/public.crt") for it in (quorate, minio)))
            is_replay = options.episode is not None
            for number in [options.episode] if is_replay else itertools.count():
                if (left := options.requests - comparison.counts["sent"]) <= 0:
                    break
                comparison.episode(options.seed, number, left, is_replay)
    comparison.report()
    if comparison.unproven and not is_replay:
        raise SystemExit(f"never drawn, or never successful: {', '.join(sorted(comparison.unproven))}")
    sys.exit(bool(comparison.failures))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
