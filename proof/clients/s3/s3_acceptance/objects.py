"""Reads, writes, copies and deletes of objects, and uploads in parts."""

import base64
import hashlib
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

from botocore.exceptions import ClientError

from .setting import MIB, Check, Setting, refused, same

ALGORITHMS = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"]


def etag(data: bytes) -> str:
    return f'"{hashlib.md5(data).hexdigest()}"'


def sizes_and_ranges(it: Setting) -> None:
    other = it.client(member=1)
    for size in [0, 1, 8192, 8193, MIB, 2 * MIB + 1]:
        data = os.urandom(size)
        same(it.put("a", data)["ETag"], etag(data))
        assert other.get_object(**it.at("a"))["Body"].read() == data
        same(other.head_object(**it.at("a"))["ContentLength"], size)
    for asked, first, end in [
        ("0-0", 0, 1),
        (f"{MIB - 1}-{MIB}", MIB - 1, MIB + 1),
        ("-3", size - 3, size),
        ("7-99999999", 7, size),
    ]:
        answer = it.s3.get_object(**it.at("a"), Range=f"bytes={asked}")
        same((answer["ResponseMetadata"]["HTTPStatusCode"], answer["ContentRange"]), (206, f"bytes {first}-{end - 1}/{size}"))
        assert answer["Body"].read() == data[first:end]
    assert it.get("a", Range="bytes=0-1,5-6") == data
    with refused("InvalidRange"):
        it.get("a", Range=f"bytes={size}-")
    with refused("NoSuchKey"):
        it.get("b")


def odd_keys(it: Setting) -> None:
    controls = "".join(map(chr, range(32))) + "\x7f"
    keys = [
        "..",
        "../a",
        "a/../b",
        "a//b",
        "/a",
        "a/",
        ".",
        "a+b",
        "a b",
        " a ",
        "%41",
        "%",
        "a?b#c&d=e",
        "<&>'\"",
        "a\\b",
        "a\r\nb",
    ]
    keys += [controls, "ü", "u\u0308", "Ελλάδα/Україна/עברית/العربية/हिन्दी/日本語/🦀", "\uffff\U0010ffff", "k" * 1024]
    for key in keys:
        it.put(key, key.encode())
    ordered = sorted(keys, key=str.encode)
    for listing, field in [("list_objects", "Contents"), ("list_objects_v2", "Contents"), ("list_object_versions", "Versions")]:
        pages = it.s3.get_paginator(listing).paginate(Bucket=it.bucket, PaginationConfig={"PageSize": 1})
        same([entry["Key"] for page in pages for entry in page[field]], ordered)
    for key in keys:
        it.s3.copy_object(**it.at("copy"), CopySource=it.at(key))
        same((it.get(key), it.get("copy")), (key.encode(), key.encode()))
    deleted = it.s3.delete_objects(Bucket=it.bucket, Delete={"Objects": [{"Key": "a\r\nb"}, {"Key": " a "}]})["Deleted"]
    same([entry["Key"] for entry in deleted], ["a\r\nb", " a "])
    same(set(keys) - set(it.keys()), {"a\r\nb", " a "})
    with refused("KeyTooLongError"):
        it.put("ü" * 513)
    same(it.signed("GET", f"/{it.bucket}/%FF").code, "InvalidURI")


def headers_and_tags(it: Setting) -> None:
    said = {"CacheControl": "no-cache", "ContentDisposition": "inline", "ContentEncoding": "br", "ContentLanguage": "de"}
    it.put("a", b"", ContentType="text/plain", Metadata={"Author": "a b", "empty": ""}, Tagging="b=2&a=x%26y", **said)
    stored = it.s3.get_object(**it.at("a"), ResponseContentLanguage="fr")
    same({name: stored[name] for name in said}, said | {"ContentLanguage": "fr"})
    same((stored["ContentType"], stored["Metadata"], stored["TagCount"]), ("text/plain", {"author": "a b", "empty": ""}, 2))
    same(it.s3.get_object_tagging(**it.at("a"))["TagSet"], [{"Key": "a", "Value": "x&y"}, {"Key": "b", "Value": "2"}])
    it.s3.put_object_tagging(**it.at("a"), Tagging={"TagSet": [{"Key": "ü", "Value": ""}]})
    same(it.s3.get_object_tagging(**it.at("a"))["TagSet"], [{"Key": "ü", "Value": ""}])
    it.s3.delete_object_tagging(**it.at("a"))
    same(it.s3.get_object_tagging(**it.at("a"))["TagSet"], [])
    with refused("InvalidTag"):
        it.put("b", Tagging="a=1&a=2")
    with refused("MetadataTooLarge"):
        it.put("b", Metadata={"a": "v" * 2048})
    it.signed("PUT", f"/{it.bucket}/b", b"", {"expires": "0"})
    same(it.signed("HEAD", f"/{it.bucket}/b").headers["expires"], "0")
    acl = it.s3.get_object_acl(**it.at("a"))
    same([grant["Permission"] for grant in acl["Grants"]], ["FULL_CONTROL"])
    it.s3.put_object_acl(**it.at("a"), AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
    only_reading = {"Owner": acl["Owner"], "Grants": [acl["Grants"][0] | {"Permission": "READ"}]}
    with refused("NotImplemented"):
        it.s3.put_object_acl(**it.at("a"), AccessControlPolicy=only_reading)
    with refused("NotImplemented"):
        it.put("a", GrantRead=f"id={acl['Owner']['ID']}")
    acl["Grants"][0]["Grantee"]["ID"] = "other"
    with refused("NotImplemented"):
        it.s3.put_object_acl(**it.at("a"), AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})


def checksums(it: Setting) -> None:
    data = os.urandom(100_000)
    for algorithm in ALGORITHMS:
        field = f"Checksum{algorithm}"
        value = it.put("a", data, ChecksumAlgorithm=algorithm)[field]
        same(it.s3.head_object(**it.at("a"), ChecksumMode="ENABLED")[field], value)
        same(it.s3.get_object_attributes(**it.at("a"), ObjectAttributes=["Checksum"])["Checksum"][field], value)
        with refused("BadDigest"):
            it.put("a", data[1:], **{field: value})
    with refused("BadDigest"):
        it.put("a", b"other", ContentMD5=base64.b64encode(hashlib.md5(data).digest()).decode())
    with refused("InvalidDigest"):
        it.put("a", b"other", ContentMD5="short")
    assert it.get("a") == data


def conditions(it: Setting) -> None:
    with refused("NoSuchKey"):
        it.put("a", IfMatch=etag(b""))
    first = it.put("a", b"first", IfNoneMatch="*")["ETag"]
    for data in [b"small", bytes(MIB)]:
        for condition in [{"IfNoneMatch": "*"}, {"IfMatch": etag(b"other")}]:
            with refused("PreconditionFailed"):
                it.put("a", data, **condition)
    second = it.put("a", b"second", IfMatch=first.strip('"'))["ETag"]
    modified = it.s3.head_object(**it.at("a"))["LastModified"]
    before = modified - timedelta(seconds=1)
    same(it.get("a", IfMatch=f"{first}, {second}", IfNoneMatch=first) + it.get("a", IfModifiedSince=before), b"second" * 2)
    failing: list[tuple[str, Any, str]] = [
        ("IfMatch", first, "PreconditionFailed"),
        ("IfUnmodifiedSince", before, "PreconditionFailed"),
        ("IfNoneMatch", second, "304"),
        ("IfModifiedSince", modified, "304"),
    ]
    for name, value, code in failing:
        with refused(code):
            it.get("a", **{name: value})
        with refused("PreconditionFailed"):
            it.s3.copy_object(**it.at("b"), CopySource=it.at("a"), **{f"CopySource{name}": value})
    with refused("PreconditionFailed"):
        it.s3.delete_object(**it.at("a"), IfMatch=first)
    it.s3.copy_object(**it.at("b"), CopySource=it.at("a"), CopySourceIfMatch=second, IfNoneMatch="*")
    with refused("PreconditionFailed"):
        it.s3.copy_object(**it.at("b"), CopySource=it.at("a"), IfNoneMatch="*")
    objects = [{"Key": "a", "ETag": first}, {"Key": "b", "ETag": second}, {"Key": "missing"}]
    answer = it.s3.delete_objects(Bucket=it.bucket, Delete={"Objects": objects})
    same([(entry["Key"], entry["Code"]) for entry in answer["Errors"]], [("a", "PreconditionFailed")])
    same([entry["Key"] for entry in answer["Deleted"]], ["b", "missing"])
    it.s3.delete_object(**it.at("a"), IfMatch=second)
    it.s3.delete_object(**it.at("a"))
    same(it.keys(), [])


def a_counter_is_exact(it: Setting) -> None:
    def count(member: int) -> int:
        s3, won = it.client(member=member), 0
        for _ in range(20):
            read = s3.get_object(**it.at("counter"))
            try:
                s3.put_object(**it.at("counter"), Body=str(int(read["Body"].read()) + 1), IfMatch=read["ETag"])
                won += 1
            except ClientError as error:
                same(error.response["Error"]["Code"], "PreconditionFailed")
        return won

    it.put("counter", b"0")
    with ThreadPoolExecutor(4) as pool:
        won = sum(pool.map(count, range(4)))
    assert won >= 20
    same(int(it.get("counter")), won)


def copies(it: Setting) -> None:
    data, other = os.urandom(2 * MIB + 5), it.create_bucket(f"{it.bucket}-other")
    it.put("a", data, Metadata={"m": "1"}, ContentType="text/x", Tagging="t=1")
    it.s3.copy_object(**it.at("near"), CopySource=it.at("a"))
    it.s3.copy_object(Bucket=other, Key="far", CopySource=it.at("a"))
    hashed = it.s3.copy_object(**it.at("hashed"), CopySource=it.at("a"), ChecksumAlgorithm="SHA256")["CopyObjectResult"]
    same(hashed["ChecksumSHA256"], base64.b64encode(hashlib.sha256(data).digest()).decode())
    with refused("InvalidRequest"):
        it.s3.copy_object(**it.at("a"), CopySource=it.at("a"))
    it.s3.copy_object(**it.at("a"), CopySource=it.at("a"), MetadataDirective="REPLACE", Metadata={"m": "2"})
    same(it.s3.head_object(**it.at("a"))["Metadata"], {"m": "2"})
    it.s3.delete_object(**it.at("a"))
    for place in [it.at("near"), {"Bucket": other, "Key": "far"}, it.at("hashed")]:
        copy = it.s3.get_object(**place)
        same((copy["ETag"], copy["Metadata"], copy["ContentType"], copy["TagCount"]), (etag(data), {"m": "1"}, "text/x", 1))
        assert copy["Body"].read() == data
    with refused("NoSuchKey"):
        it.s3.copy_object(**it.at("b"), CopySource=it.at("a"))
    with refused("NoSuchBucket"):
        it.s3.copy_object(**it.at("b"), CopySource=f"{it.bucket}-missing/a")


def multipart(it: Setting) -> None:
    first, source = os.urandom(5 * MIB), os.urandom(100)
    it.put("source", source)
    upload = it.at("a") | {"UploadId": it.s3.create_multipart_upload(**it.at("a"), Metadata={"m": "1"})["UploadId"]}

    def part(number: int, data: bytes) -> dict[str, Any]:
        return {"PartNumber": number, "ETag": it.s3.upload_part(**upload, PartNumber=number, Body=data)["ETag"]}

    def complete(*parts: dict[str, Any], **more: Any) -> Any:
        return it.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **more)

    replaced, one, small = part(1, b"replaced"), part(1, first), part(3, b"small")
    copied = it.s3.upload_part_copy(**upload, PartNumber=10_000, CopySource=it.at("source"), CopySourceRange="bytes=10-19")
    last = {"PartNumber": 10_000, "ETag": copied["CopyPartResult"]["ETag"]}
    pages = it.s3.get_paginator("list_parts").paginate(**upload, PaginationConfig={"PageSize": 2})
    same(
        [[(entry["PartNumber"], entry["Size"]) for entry in page["Parts"]] for page in pages],
        [[(1, 5 * MIB), (3, 5)], [(10_000, 10)]],
    )
    with refused("InvalidArgument"):
        part(10_001, b"")
    for code, parts in [
        ("InvalidPart", [replaced]),
        ("InvalidPartOrder", [last, one]),
        ("EntityTooSmall", [small, last]),
        ("MalformedXML", []),
    ]:
        with refused(code):
            complete(*parts)
    it.put("a")
    with refused("PreconditionFailed"):
        complete(one, last, IfNoneMatch="*")
    expected = etag(hashlib.md5(first).digest() + hashlib.md5(source[10:20]).digest())[:-1] + '-2"'
    same([complete(one, last)["ETag"], complete(one, last)["ETag"]], [expected] * 2)
    assert it.get("a") == first + source[10:20]
    second = it.s3.get_object(**it.at("a"), PartNumber=2)
    same((second["Body"].read(), second["PartsCount"], second["Metadata"]), (source[10:20], 2, {"m": "1"}))
    attributes = it.s3.get_object_attributes(**it.at("a"), ObjectAttributes=["ObjectParts", "ObjectSize"])
    same(
        (attributes["ObjectSize"], [entry["Size"] for entry in attributes["ObjectParts"]["Parts"]]), (5 * MIB + 10, [5 * MIB, 10])
    )
    with refused("InvalidPartNumber"):
        it.get("a", PartNumber=3)
    with refused("NoSuchUpload"):
        part(1, b"late")


def checksums_of_parts(it: Setting) -> None:
    pieces = [os.urandom(5 * MIB), b"the end"]
    for algorithm, kind in [("CRC32", "FULL_OBJECT"), ("CRC64NVME", "FULL_OBJECT"), ("SHA256", "COMPOSITE")]:
        field = f"Checksum{algorithm}"
        begun = it.s3.create_multipart_upload(**it.at("a"), ChecksumAlgorithm=algorithm, ChecksumType=kind)
        upload, parts = it.at("a") | {"UploadId": begun["UploadId"]}, []
        for number, piece in enumerate(pieces, 1):
            sent = it.s3.upload_part(**upload, PartNumber=number, Body=piece, ChecksumAlgorithm=algorithm)
            parts.append({"PartNumber": number, "ETag": sent["ETag"], field: sent[field]})
        if kind == "COMPOSITE":
            sums = b"".join(hashlib.sha256(piece).digest() for piece in pieces)
            expected = base64.b64encode(hashlib.sha256(sums).digest()).decode() + "-2"
        else:
            expected = it.put("whole", b"".join(pieces), ChecksumAlgorithm=algorithm)[field]
        with refused("BadDigest"):
            it.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **{field: parts[0][field]})
        done = it.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **{field: expected})
        same((done[field], done["ChecksumType"]), (expected, kind))
        assert it.get("a", ChecksumMode="ENABLED") == b"".join(pieces)


CHECKS: list[Check] = [
    sizes_and_ranges,
    odd_keys,
    headers_and_tags,
    checksums,
    conditions,
    a_counter_is_exact,
    copies,
    multipart,
    checksums_of_parts,
]
