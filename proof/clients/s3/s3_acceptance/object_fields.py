"""The fields of answers and errors about objects."""

import hashlib
import re
from typing import Any

from .policy_conditions import upload_one_part
from .setting import MIB, Answer, Check, Setting, refused, same


def upload(
    it: Setting, key: str, bodies: list[bytes], **more: Any
) -> tuple[Any, list[Any], Any]:
    """Returns the answer to the beginning, the parts, and the answer to the completion."""
    begun = it.s3.create_multipart_upload(
        **it.at(key), ChecksumAlgorithm="SHA256", **more
    )
    at = it.at(key) | {"UploadId": begun["UploadId"]}
    parts = []
    for number, body in enumerate(bodies, 1):
        part = it.s3.upload_part(
            **at, PartNumber=number, Body=body, ChecksumAlgorithm="SHA256"
        )
        parts.append(
            {
                "PartNumber": number,
                "ETag": part["ETag"],
                "ChecksumSHA256": part["ChecksumSHA256"],
            }
        )
    return (
        begun,
        parts,
        it.s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts}),
    )


def has(answer: Answer, **elements: str) -> None:
    found = dict(re.findall(r"<(\w+)>([^<]*)</", answer.body.decode()))
    same({name: found.get(name) for name in elements}, elements)


def location_of_a_completion(it: Setting) -> None:
    same(
        upload(it, "a b", [b"data"])[2]["Location"], f"{it.endpoint}/{it.bucket}/a%20b"
    )


def etag_among_attributes(it: Setting) -> None:
    it.put("k")
    same(
        it.s3.get_object_attributes(**it.at("k"), ObjectAttributes=["ETag"])["ETag"],
        hashlib.md5(b"data").hexdigest(),
    )


def checksums_by_part_number(it: Setting) -> None:
    sums = [
        part["ChecksumSHA256"] for part in upload(it, "k", [bytes(5 * MIB), b"end"])[1]
    ]
    heads = [
        it.s3.head_object(**it.at("k"), PartNumber=number, ChecksumMode="ENABLED")
        for number in [1, 2]
    ]
    same([head.get("ChecksumSHA256") for head in heads], sums)
    page = it.s3.get_object_attributes(
        **it.at("k"), ObjectAttributes=["ObjectParts"], PartNumberMarker=1
    )["ObjectParts"]
    same(
        (page["TotalPartsCount"], page["Parts"]),
        (2, [{"PartNumber": 2, "Size": 3, "ChecksumSHA256": sums[1]}]),
    )


def checksums_by_range(it: Setting) -> None:
    end = 5 * MIB
    for more in [{}, {"ServerSideEncryption": "AES256"}]:
        first, second = (part["ChecksumSHA256"] for part in upload(it, "k", [bytes(end), b"end"], **more)[1])
        cases = {f"0-{end - 1}": first, f"{end}-": second, "-3": second, f"1-{end - 1}": None, f"0-{end}": None, "0-2": None}
        for asked, expected in cases.items():
            answer = it.s3.get_object(**it.at("k"), Range=f"bytes={asked}", ChecksumMode="ENABLED")
            # boto3 verifies the checksum while it reads.
            answer["Body"].read()
            same((asked, answer.get("ChecksumSHA256")), (asked, expected))


def default_checksum(it: Setting) -> None:
    same(
        it.signed("PUT", f"/{it.bucket}/k", b"123456789").headers[
            "x-amz-checksum-crc64nvme"
        ],
        "rosUhgp5mIg=",
    )


def expiry_in_every_answer(it: Setting) -> None:
    rule: Any = {
        "ID": "old",
        "Status": "Enabled",
        "Filter": {},
        "Expiration": {"Days": 2},
    }
    rule["AbortIncompleteMultipartUpload"] = {"DaysAfterInitiation": 1}
    it.s3.put_bucket_lifecycle_configuration(
        Bucket=it.bucket, LifecycleConfiguration={"Rules": [rule]}
    )
    begun, _, done = upload(it, "parts", [b"data"])
    for answer in [
        it.put("k"),
        it.s3.head_object(**it.at("k")),
        it.s3.copy_object(**it.at("c"), CopySource=it.at("k")),
        done,
    ]:
        assert answer["Expiration"].endswith('rule-id="old"')
    same((begun["AbortRuleId"], "AbortDate" in begun), ("old", True))


def reduced_redundancy(it: Setting) -> None:
    reduced = "REDUCED_REDUNDANCY"
    it.put("k", StorageClass=reduced)
    upload(it, "parts", [b"data"], StorageClass=reduced)
    it.s3.copy_object(**it.at("copy"), CopySource=it.at("k"))
    same(
        [
            it.s3.head_object(**it.at(key)).get("StorageClass")
            for key in ["k", "parts", "copy"]
        ],
        [reduced, reduced, None],
    )
    with refused("InvalidStorageClass"):
        it.put("k", StorageClass="GLACIER")


def browsers_do_not_guess_types(it: Setting) -> None:
    it.put("k", b"<script>", ContentType="*/*")
    same(
        it.signed("GET", f"/{it.bucket}/k").headers["x-content-type-options"], "nosniff"
    )


def headers_of_not_modified(it: Setting) -> None:
    it.put("k", ContentLanguage="de", CacheControl="no-cache")
    answer = it.signed("GET", f"/{it.bucket}/k", b"", {"if-none-match": "*"})
    same(
        (
            answer.status,
            answer.headers["cache-control"],
            answer.headers["content-language"],
        ),
        (304, "no-cache", None),
    )


def all_writes_take_the_same_headers(it: Setting) -> None:
    headers = {
        "content-disposition": 'attachment; filename="Résumé.pdf"',
        "expires": "0",
    }
    copy = {
        "x-amz-copy-source": f"{it.bucket}/k",
        "x-amz-metadata-directive": "REPLACE",
    }
    for method, rest, more in [
        ("PUT", "k", {}),
        ("PUT", "copy", copy),
        ("POST", "parts?uploads", {}),
    ]:
        same(it.signed(method, f"/{it.bucket}/{rest}", b"", headers | more).code, "200")
    same(it.signed("HEAD", f"/{it.bucket}/copy").headers["expires"], "0")


def elements_of_object_errors(it: Setting) -> None:
    it.put("k")
    path = f"/{it.bucket}/k"
    has(it.signed("PUT", path, b"", {"if-none-match": "*"}), Condition="If-None-Match")
    has(
        it.signed("GET", path, b"", {"if-match": "a", "if-none-match": "b"}),
        Condition="If-Match",
    )
    has(
        it.signed("GET", path, b"", {"range": "bytes=9-"}),
        RangeRequested="bytes=9-",
        ActualObjectSize="4",
    )
    has(
        it.signed("GET", f"{path}?partNumber=2"),
        PartNumberRequested="2",
        ActualPartCount="1",
    )
    has(
        it.signed("GET", f"{path}?partNumber=0"),
        ArgumentName="partNumber",
        ArgumentValue="0",
    )
    has(
        it.signed("PUT", path, b"", {"x-amz-meta-a": "v" * 2048}),
        Size="2049",
        MaxSizeAllowed="2048",
    )
    has(
        it.signed("PUT", path, b"", {"content-md5": "A" * 22 + "=="}),
        CalculatedDigest="1B2M2Y8AsgTpgAmY7PhCfg==",
    )
    has(
        it.signed("PUT", path, b"", {"x-amz-copy-source": f"{it.bucket}/gone"}),
        Key="gone",
    )
    has(
        it.signed("PUT", path, b"", {"x-amz-copy-source": "no-such-bucket/k"}),
        BucketName="no-such-bucket",
    )
    unmatched = {"x-amz-copy-source": path, "x-amz-copy-source-if-none-match": "*"}
    has(
        it.signed("PUT", f"{path}2", b"", unmatched),
        Condition="x-amz-copy-source-If-None-Match",
    )
    id = it.s3.create_multipart_upload(**it.at("k"))["UploadId"]
    body = b"<CompleteMultipartUpload><Part><PartNumber>3</PartNumber><ETag>x</ETag></Part></CompleteMultipartUpload>"
    has(
        it.signed("POST", f"{path}?uploadId={id}", body),
        Code="InvalidPart",
        UploadId=id,
        PartNumber="3",
        ETag="x",
    )


def a_read_names_the_null_version(it: Setting) -> None:
    it.put("a")
    reads = [it.s3.get_object, it.s3.head_object, it.s3.get_object_tagging]
    same({read(**it.at("a")).get("VersionId") for read in reads}, {None})
    for status in ["Enabled", "Suspended"]:
        it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": status})
        same({read(**it.at("a")).get("VersionId") for read in reads}, {"null"})


def an_upload_never_names_the_null_version(it: Setting) -> None:
    def versions() -> list[str | None]:
        answers = [
            it.s3.put_object(**it.at("a")),
            it.s3.complete_multipart_upload(**upload_one_part(it.s3, it.at("b"))),
            it.s3.copy_object(**it.at("c"), CopySource=it.at("a")),
            it.s3.delete_object(**it.at("a")),
        ]
        return [answer.get("VersionId") for answer in answers]

    same(versions(), [None] * 4)
    it.enable_versioning()
    same({None, "null"} & set(versions()), set())
    it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": "Suspended"})
    same(versions(), [None, None, "null", "null"])


def listings_name_class_and_checksum(it: Setting) -> None:
    def fields(entries: list[Any]) -> list[Any]:
        return [(entry["StorageClass"], entry.get("ChecksumAlgorithm"), entry.get("ChecksumType")) for entry in entries]

    it.enable_versioning()
    upload(it, "k", [b"data"])
    it.put("k", StorageClass="REDUCED_REDUNDANCY", ChecksumAlgorithm="CRC32")
    expected = [("REDUCED_REDUNDANCY", ["CRC32"], "FULL_OBJECT"), ("STANDARD", ["SHA256"], "COMPOSITE")]
    same(fields(it.s3.list_object_versions(Bucket=it.bucket)["Versions"]), expected)
    for listing in [it.s3.list_objects, it.s3.list_objects_v2]:
        same(fields(listing(Bucket=it.bucket)["Contents"]), expected[:1])


def default_checksum_of_parts(it: Setting) -> None:
    data = bytes(5 * MIB) + b"end"
    expected = it.put("whole", data, ChecksumAlgorithm="CRC64NVME")["ChecksumCRC64NVME"]
    for more in [{}, {"ServerSideEncryption": "AES256"}]:
        at = it.at("k") | {"UploadId": it.s3.create_multipart_upload(**it.at("k"), **more)["UploadId"]}
        first = it.s3.upload_part(**at, PartNumber=1, Body=data[:-3], ChecksumAlgorithm="CRC32")
        second = it.signed("PUT", f"/{it.bucket}/k?partNumber=2&uploadId={at['UploadId']}", b"end").headers
        same([name for name in second if "checksum" in name], [])
        parts = [
            {"PartNumber": 1, "ETag": first["ETag"], "ChecksumCRC32": first["ChecksumCRC32"]},
            {"PartNumber": 2, "ETag": second["etag"]},
        ]
        done = it.s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts})
        for answer in [done, it.s3.head_object(**it.at("k"), ChecksumMode="ENABLED")]:
            same((answer.get("ChecksumCRC64NVME"), answer.get("ChecksumType")), (expected, "FULL_OBJECT"))
        # boto3 verifies the checksum of each part.
        assert b"".join(it.get("k", PartNumber=number, ChecksumMode="ENABLED") for number in [1, 2]) == data


def a_copy_of_parts_keeps_its_etag(it: Setting) -> None:
    done = upload(it, "k", [b"data"])[2]
    for key in ["copy", "k"]:
        copy = it.s3.copy_object(**it.at(key), CopySource=it.at("k"), MetadataDirective="REPLACE")["CopyObjectResult"]
        same(copy["ETag"], done["ETag"])
        same(it.get(key), b"data")


def ranges_beyond_a_source(it: Setting) -> None:
    it.put("source")
    at = it.at("k") | {"UploadId": it.s3.create_multipart_upload(**it.at("k"))["UploadId"]}
    for asked, code in [("0-9", "InvalidArgument"), ("8-9", "InvalidRequest")]:
        with refused(code):
            it.s3.upload_part_copy(**at, PartNumber=1, CopySource=it.at("source"), CopySourceRange=f"bytes={asked}")


CHECKS: list[Check] = [
    a_read_names_the_null_version,
    an_upload_never_names_the_null_version,
    location_of_a_completion,
    etag_among_attributes,
    checksums_by_part_number,
    checksums_by_range,
    default_checksum,
    expiry_in_every_answer,
    reduced_redundancy,
    browsers_do_not_guess_types,
    headers_of_not_modified,
    all_writes_take_the_same_headers,
    elements_of_object_errors,
    listings_name_class_and_checksum,
    default_checksum_of_parts,
    a_copy_of_parts_keeps_its_etag,
    ranges_beyond_a_source,
]
