"""Draws the requests of differential.py.

A request is valid, or has one flaw: Amazon does not say which of two flaws an answer names. So that requests meet
objects, versions and uploads that exist, a bucket learns them from Quorate's answers.
"""

import dataclasses
import random
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from proof.clients.s3.differential_choices import (
    CHOICES,
    ENDINGS,
    FLAWS,
    FUTURE,
    KEYS,
    MIN_PART_BYTES,
    ORIGIN,
    OTHER_ETAG,
    PAST,
    WEIGHTS,
    checksum,
    customer_key,
    policy,
)
from proof.clients.s3.differential_wire import MODEL, READS, Fields, Parameters, Request


@dataclasses.dataclass
class Version:
    key: str
    id: str
    etag: str
    facts: list[str]


@dataclasses.dataclass
class Upload:
    id: str
    begun: Parameters
    versioning: str
    has_default_changed: bool = False
    has_copy: bool = False
    parts: dict[int, Parameters] = dataclasses.field(default_factory=dict)


class Bucket:
    def __init__(self, name: str, seed: str) -> None:
        self.name = name
        self.random = random.Random(seed)
        self.has_lock = self.random.random() < 0.4
        self.versioning = "Enabled" if self.has_lock else "Never"
        self.versions: list[Version] = []
        self.uploads: list[Upload] = []
        # Requests that follow from an answer: the next page, or a look at what has been set.
        self.sequels: list[Request] = []
        # While a request is drawn: whether it will get a flaw, and so must be plain otherwise; and its facts.
        self.is_plain = False
        self.facts: list[str] = []

    def requests(self, count: int) -> Iterator[Request]:
        bucket = {"Bucket": self.name}
        yield Request("CreateBucket", bucket | {"ObjectLockEnabledForBucket": self.has_lock})
        if self.random.random() < 0.1:
            yield Request("DeleteBucket", bucket)
            return
        if self.random.random() < 0.4:
            yield Request("PutBucketVersioning", bucket | CHOICES["PutBucketVersioning"][0])
        for drawn in self.random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=count):
            operation = self.possible(drawn)
            needs_lock = any(word in operation for word in ("Retention", "LegalHold", "Lock"))
            if self.has_lock or not needs_lock:
                yield self.flawed(operation) if self.random.random() < 0.15 else self.draw(operation)
            elif self.random.random() < 0.15:
                yield self.draw(operation, is_plain=True)
            while self.sequels:
                yield self.sequels.pop()
        if self.readable():
            yield from (self.draw(operation, is_plain=True) for operation in self.random.choice(ENDINGS))

    def possible(self, operation: str) -> str:
        """Returns the operation, or one that must come before it."""
        if not self.readable():
            return "PutObject"
        if "UploadId" in members(operation) and not self.uploads:
            return "CreateMultipartUpload"
        if operation == "UploadPartCopy" and "ChecksumAlgorithm" in self.uploads[0].begun and self.random.random() < 0.8:
            # MinIO refuses this, which ends the episode.
            return "UploadPart"
        return "UploadPart" if operation == "CompleteMultipartUpload" and not self.uploads[0].parts else operation

    def flawed(self, operation: str) -> Request:
        request = self.draw(operation, is_plain=True)
        flaws = [flaw for group, some in FLAWS.items() if operation in group.split() for flaw in some.items()]
        if flaws and self.random.random() < 0.7:
            name, parameters = self.random.choice(flaws)
        elif operation not in ("CreateBucket", "ListBuckets") and self.random.random() < 0.3:
            name, parameters = "no-bucket", {"Bucket": f"missing-{self.name}"}
        else:
            callers = ["wrong-secret", "wrong-key", *(["anonymous"] if operation != "PostObject" else [])]
            return dataclasses.replace(request, caller=self.random.choice(callers))
        return Request(operation, request.parameters | parameters, facts=[name, *request.facts])

    def draw(self, operation: str, is_plain: bool = False) -> Request:
        self.is_plain = is_plain
        self.facts = self.state()
        caller = "anonymous" if operation == "Preflight" else "signed"
        if operation in (*READS, "ListObjectsV2") and self.chance(0.25):
            caller = self.random.choice(["presigned", "anonymous"])
            self.is_plain = caller == "anonymous" and operation in READS
        bucket = {} if operation == "ListBuckets" else {"Bucket": self.name}
        parameters = bucket | self.parameters(operation) | self.random.choice(CHOICES.get(operation, [{}]))
        return Request(operation, parameters, caller, self.facts)

    def state(self) -> list[str]:
        return [f"versioning-{self.versioning.lower()}", "lock" if self.has_lock else "no-lock"]

    def chance(self, share: float) -> bool:
        return not self.is_plain and self.random.random() < share

    def some(self, share: float, **choices: list[Any]) -> Parameters:
        return {name: self.random.choice(values) for name, values in choices.items() if self.chance(share)}

    def one(self, share: float, *choices: Parameters) -> Parameters:
        return self.random.choice(choices) if self.chance(share) else {}

    def latest(self, key: str) -> Version:
        return next((it for it in reversed(self.versions) if it.key == key), Version(key, "null", "", ["missing"]))

    def readable(self) -> list[Version]:
        return [version for version in map(self.latest, KEYS) if version.etag]

    def target(self) -> tuple[Version, Parameters]:
        by_id = self.versioning != "Never" and self.chance(0.4)
        latest = list(map(self.latest, KEYS)) if self.chance(0.2) else self.readable()
        version = self.random.choice(self.versions if by_id else latest)
        self.facts += version.facts + ([] if version == self.latest(version.key) else ["noncurrent"])
        self.is_plain |= not version.etag
        return version, {"Key": version.key} | ({"VersionId": version.id} if by_id else {})

    def body(self) -> bytes:
        return self.random.randbytes(self.random.choice([0, 8, 8192, 8193, 70_000]) if self.chance(0.5) else 100)

    def parameters(self, operation: str) -> Parameters:
        key = self.random.choice(KEYS)
        algorithm = self.random.choice(["CRC32", "SHA1", "SHA256"]) if self.chance(0.3) else None
        match operation:
            case "PutObject":
                body = self.body()
                return {"Key": key, "Body": body} | self.attributes() | checksum(algorithm, body) | self.condition(key)
            case "CreateMultipartUpload":
                return {"Key": key} | self.attributes() | ({"ChecksumAlgorithm": algorithm} if algorithm else {})
            case "CopyObject":
                replaced = self.attributes() | {"MetadataDirective": "REPLACE", "TaggingDirective": "REPLACE"}
                return {"Key": key} | self.source(key) | self.one(0.5, replaced)
            case "PostObject":
                return {"Key": key, "Body": self.body(), "Fields": self.form()}
            case "GetObject" | "HeadObject":
                return self.read()
            case "DeleteObject":
                return self.target()[1] | self.some(0.4 * self.has_lock, BypassGovernanceRetention=[True])
            case "DeleteObjects":
                objects = {version.key: named for version, named in (self.target(), self.target())}
                # A quiet answer would not name the new delete markers.
                quiet = self.some(0.4 * (self.versioning != "Enabled"), Quiet=[True])
                return {"Delete": {"Objects": list(objects.values())} | quiet}
            case "RenameObject":
                return {"Key": "new", "RenameSource": quote(f"/{self.name}/{self.target()[0].key}")}
            case "ListObjects" | "ListObjectsV2" | "ListObjectVersions":
                return self.listing(operation)
            case "ListMultipartUploads":
                return {"Prefix": self.uploads[0].begun["Key"] if self.uploads else key, "MaxUploads": 100}
            case "PutBucketPolicy":
                return self.policy()
            case _ if "UploadId" in members(operation):
                return self.in_upload(operation)
            case _ if "Key" in members(operation):
                version, named = self.target()
                return named | (customer_key() if "sse-c" in version.facts and operation == "GetObjectAttributes" else {})
        return {}

    def attributes(self) -> Parameters:
        headers = self.some(
            0.2, ContentType=["text/plain"], CacheControl=["max-age=5"], ContentDisposition=['attachment; filename="a b"'],
            ContentEncoding=["gzip"], ContentLanguage=["de"], Expires=[FUTURE], Metadata=[{"Colour": "red", "n": "1 2"}],
            Tagging=["t=v%201", "t=1&u="], ACL=["private", "bucket-owner-full-control"], StorageClass=["STANDARD"],
        )
        retentions = ({"ObjectLockMode": it, "ObjectLockRetainUntilDate": FUTURE} for it in ("GOVERNANCE", "COMPLIANCE"))
        lock = self.one(0.4 * self.has_lock, {"ObjectLockLegalHoldStatus": "ON"}, *retentions)
        return headers | lock | self.one(0.25, {"ServerSideEncryption": "AES256"}, customer_key())

    def form(self) -> Parameters:
        statuses = ({"success_action_status": it} for it in ("200", "201", "204"))
        fields = {"Cache-Control": ["no-cache"], "x-amz-meta-n": ["1"], "x-amz-server-side-encryption": ["AES256"]}
        answer = self.one(0.7, {"success_action_redirect": f"{ORIGIN}/done"}, *statuses)
        return {"Content-Type": "text/csv"} | self.some(0.3, acl=["private"], **fields) | answer

    def condition(self, key: str) -> Parameters:
        etag = self.latest(key).etag
        self.facts += [f"over-{fact}" for fact in self.latest(key).facts]
        return self.one(0.3 if etag else 0.04, {"IfNoneMatch": "*"}, {"IfMatch": etag or OTHER_ETAG}, {"IfMatch": OTHER_ETAG})

    def read_condition(self, version: Version, prefix: str = "") -> Parameters:
        etags = [version.etag, OTHER_ETAG]
        values = {"IfMatch": etags, "IfNoneMatch": etags, "IfModifiedSince": [PAST], "IfUnmodifiedSince": [PAST, FUTURE]}
        return self.one(0.25, *({prefix + name: value} for name, some in values.items() for value in some))

    def read(self) -> Parameters:
        version, named = self.target()
        if "sse-c" in version.facts:
            if self.chance(0.15):
                return named
            named |= customer_key()
        ranges = ({"Range": f"bytes={it}"} for it in ("0-0", "5-", "-7", "3-66000", "65000-66000", "99999999-"))
        named |= self.read_condition(version) or self.one(0.4, {"PartNumber": 1}, {"PartNumber": 2}, *ranges)
        return named | self.some(0.3, ChecksumMode=["ENABLED"]) | self.some(0.1, ResponseContentType=["text/html"])

    def source(self, destination: str = "") -> Parameters:
        version, named = self.target()
        source = quote(f"{self.name}/{version.key}") + (f"?versionId={version.id}" if "VersionId" in named else "")
        parameters = {"CopySource": source} | (customer_key(prefix="CopySource") if "sse-c" in version.facts else {})
        if version.key == destination:
            self.facts.append("in-place")
            return parameters
        return parameters | self.read_condition(version, "CopySource")

    def in_upload(self, operation: str) -> Parameters:
        upload = self.uploads[0]
        named = {"Key": upload.begun["Key"], "UploadId": upload.id}
        algorithm = upload.begun.get("ChecksumAlgorithm")
        self.facts += ["upload-with-checksum"] if algorithm else []
        self.facts += ["upload-with-copy"] if upload.has_copy else []
        self.facts += ["versioning-changed"] if upload.versioning != self.versioning else []
        self.facts += ["default-changed"] if upload.has_default_changed else []
        if "SSECustomerKey" in upload.begun and operation != "AbortMultipartUpload":
            named |= customer_key()
        number = self.random.choice([1, 1, 2])
        if number == 2 and "SSECustomerKey" in named and operation.startswith("UploadPart"):
            # Two equal parts would have one ETag at Quorate and two at MinIO, so the second gets random bytes.
            self.is_plain = True
            number = 2 if operation == "UploadPart" else 1
        match operation:
            case "UploadPart":
                body = self.random.randbytes(MIN_PART_BYTES) if number == 1 and self.chance(0.15) else self.body()
                return named | {"PartNumber": number, "Body": body} | checksum(algorithm, body)
            case "UploadPartCopy":
                upload.has_copy = True
                source = self.source()
                # A range of an empty source is a flaw, and a condition could be a second one.
                allows_range = "empty" not in self.facts or not any(name.startswith("CopySourceIf") for name in source)
                return named | {"PartNumber": number} | source | self.some(0.3 * allows_range, CopySourceRange=["bytes=1-6"])
            case "ListParts":
                # MinIO may drop the connection if no part follows the marker.
                marker = self.some(0.5 * (len(upload.parts) == 2), PartNumberMarker=[1])
                return named | {"MaxParts": self.random.choice([1, 100])} | marker
            case "CompleteMultipartUpload":
                parts = [part for _, part in sorted(upload.parts.items())]
                return named | {"MultipartUpload": {"Parts": parts if self.chance(0.8) else parts[:1]}}
        return named

    def listing(self, operation: str) -> Parameters:
        parameters = self.some(0.4, Prefix=["b", "d/", "d/e", "z"], Delimiter=["/"], MaxKeys=[1, 2, 3], EncodingType=["url"])
        if operation != "ListObjectVersions" and any("marker" in self.latest(key).facts for key in KEYS):
            # MinIO counts deleted keys when it makes folders and cuts pages, which would shift all entries.
            parameters = self.some(0.4, Prefix=["b", "d/"])
        start = {"ListObjects": "Marker", "ListObjectsV2": "StartAfter", "ListObjectVersions": "KeyMarker"}[operation]
        owner = self.some(0.3 * (operation == "ListObjectsV2"), FetchOwner=[True])
        return parameters | owner | self.one(0.2, {start: parameters.get("Prefix", "b") + "0"})

    def policy(self) -> Parameters:
        conditions = [
            {"Bool": {"aws:SecureTransport": ["true"]}}, {"Bool": {"aws:SecureTransport": ["false"]}},
            {"IpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}}, {"NotIpAddress": {"aws:SourceIp": ["127.0.0.0/8"]}},
            {"StringEquals": {"s3:ExistingObjectTag/t": ["v 1"]}},
        ]
        if self.chance(0.3):
            return policy(self.name, "ListBucket", **self.some(0.7, Condition=[{"StringLike": {"s3:prefix": ["d/*"]}}]))
        return policy(self.name + self.random.choice(["/*", "/d/*"]), **self.some(0.6, Condition=conditions))

    def learn(self, request: Request, answer: Fields) -> None:
        """Takes note of a request that has succeeded."""
        operation, parameters = request.operation, request.parameters
        etag = answer.get("etag") or answer.get("/ETag", "")
        version = answer.get("x-amz-version-id", "null")
        if operation in ("CompleteMultipartUpload", "AbortMultipartUpload"):
            del self.uploads[0]
        match operation:
            case "PutObject" | "PostObject" | "CopyObject" | "CompleteMultipartUpload":
                facts = {
                    f"from-{operation}": True, "sse-c": "SSECustomerKey" in parameters, "null": version == "null",
                    "sse-s3": "x-amz-server-side-encryption" in answer, "empty": parameters.get("Body") == b"",
                    "held": "ObjectLockLegalHoldStatus" in parameters, "default-changed": "default-changed" in request.facts,
                }
                self.remove(parameters["Key"], version)
                self.versions.append(Version(parameters["Key"], version, etag, [it for it in facts if facts[it]]))
                if operation != "PutObject" or facts["held"]:
                    # MinIO loses some attributes in these. Looking at once tells that from its later effects.
                    named = {name: it for name, it in parameters.items() if name.startswith(("Bucket", "Key", "SSECustomer"))}
                    self.sequels.append(Request("HeadObject", named, facts=self.state() + self.versions[-1].facts))
            case "DeleteObject":
                self.deleted(parameters, version)
            case "DeleteObjects":
                entries = {value: name.removesuffix("/Key") for name, value in answer.items() if name.endswith("/Key")}
                for named in parameters["Delete"]["Objects"]:
                    if not (entry := entries.get(named["Key"], "")).startswith("/Error"):
                        self.deleted(named, answer.get(f"{entry}/DeleteMarkerVersionId", "null"))
            case "CreateMultipartUpload":
                self.uploads.append(Upload(answer["/UploadId"], parameters, self.versioning))
            case "UploadPart" | "UploadPartCopy":
                fields = parameters | {name[1:]: value for name, value in answer.items()}
                sums = {name: value for name, value in fields.items() if name.startswith("Checksum")}
                self.uploads[0].parts[parameters["PartNumber"]] = {"PartNumber": parameters["PartNumber"], "ETag": etag} | sums
            case "HeadObject" if answer.get("content-length") == "0" and not {"VersionId", "PartNumber"} & parameters.keys():
                self.latest(parameters["Key"]).facts.append("empty")
            case "PutObjectLockConfiguration":
                for upload in self.uploads:
                    upload.has_default_changed = True
            case "PutBucketVersioning":
                self.versioning = parameters["VersioningConfiguration"]["Status"]
            case "ListObjects" | "ListObjectsV2" | "ListObjectVersions" if "EncodingType" not in parameters:
                markers = {name.removeprefix("/Next"): it for name, it in answer.items() if name.startswith("/Next") and it}
                page = parameters | markers
                if page.get("KeyMarker", "").endswith("/"):
                    # With a version beside it, MinIO lists the folder again.
                    page.pop("VersionIdMarker", None)
                if markers:
                    self.sequels.append(Request(operation, page))
            case "PutBucketPolicy":
                for read in "GetObject", "ListObjectsV2":
                    self.sequels.append(dataclasses.replace(self.draw(read, read in READS), caller="anonymous"))
        getter = operation.replace("Put", "Get")
        if getter not in (operation, "GetObject") and self.random.random() < 0.5:
            named = {name: value for name, value in parameters.items() if name in members(getter)}
            self.sequels.append(Request(getter, named, facts=request.facts))

    def remove(self, key: str, version: str) -> None:
        self.versions = [it for it in self.versions if (it.key, it.id) != (key, version)]

    def deleted(self, named: Parameters, marker: str) -> None:
        self.remove(named["Key"], named.get("VersionId", marker))
        if "VersionId" not in named and self.versioning != "Never":
            self.versions.append(Version(named["Key"], marker, "", ["marker"]))


def members(operation: str) -> list[str]:
    """Returns the names of an operation's parameters."""
    return list(MODEL.operation_model(operation).input_shape.members) if operation in MODEL.operation_names else []
