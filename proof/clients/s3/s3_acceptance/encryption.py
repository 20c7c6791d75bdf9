"""Encryption with the master key. Customers' keys need TLS, and are tested in proof/e2e."""

import base64
import hashlib
import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .setting import MIB, Check, Setting, refused, same

AES: dict[str, Any] = {"ServerSideEncryption": "AES256"}


def configuration(algorithm: str = "AES256", bucket_key: bool = False) -> Any:
    return {
        "Rules": [
            {
                "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm},
                "BucketKeyEnabled": bucket_key,
            }
        ]
    }


def read(it: Setting, key: str) -> tuple[str | None, bytes]:
    answer = it.s3.get_object(**it.at(key))
    return answer.get("ServerSideEncryption"), answer["Body"].read()


def encrypted_sizes_and_ranges(it: Setting) -> None:
    generator = random.Random(1)
    for size in [0, 1, 8136, 8137, 65480, 65481, MIB - 296, 2 * MIB + 1]:
        data = generator.randbytes(size)
        stored = it.put("k", data, **AES)
        same(
            (stored["ServerSideEncryption"], stored["ETag"]),
            ("AES256", f'"{hashlib.md5(data).hexdigest()}"'),
        )
        same((read(it, "k"), it.listed()[0]["Size"]), (("AES256", data), size))
        for first in generator.sample(range(size), min(size, 4)):
            last = first + generator.choice([0, 100, 70_000, MIB])
            same(it.get("k", Range=f"bytes={first}-{last}"), data[first : last + 1])


def encrypted_parts_and_copies(it: Setting) -> None:
    data = random.Random(2).randbytes(5 * MIB)
    it.put("source", data, **AES)
    begun = it.s3.create_multipart_upload(
        **it.at("k"), **AES, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT"
    )
    upload = it.at("k") | {"UploadId": begun["UploadId"]}
    small = it.s3.upload_part(**upload, PartNumber=1, Body=data[1:])
    first = it.s3.upload_part(**upload, PartNumber=2, Body=data)
    second = it.s3.upload_part_copy(
        **upload,
        PartNumber=5,
        CopySource=it.at("source"),
        CopySourceRange="bytes=70000-199999",
    )
    same(
        [part["Size"] for part in it.s3.list_parts(**upload)["Parts"]],
        [5 * MIB - 1, 5 * MIB, 130_000],
    )
    parts = [
        {"PartNumber": 2, "ETag": first["ETag"]},
        {"PartNumber": 5, "ETag": second["CopyPartResult"]["ETag"]},
    ]
    with refused("EntityTooSmall"):
        it.s3.complete_multipart_upload(
            **upload,
            MultipartUpload={
                "Parts": [{"PartNumber": 1, "ETag": small["ETag"]}, *parts]
            },
        )
    whole = data + data[70_000:200_000]
    done = it.s3.complete_multipart_upload(
        **upload, MultipartUpload={"Parts": parts}, MpuObjectSize=len(whole)
    )
    copied = it.s3.copy_object(
        **it.at("copy"), CopySource=it.at("k"), MetadataDirective="REPLACE"
    )
    same(
        {
            answer["ServerSideEncryption"]
            for answer in [begun, first, second, done, copied]
        },
        {"AES256"},
    )
    same(
        it.transaction({"op": "rename", "source": "copy", "key": "renamed"}).code, "200"
    )
    same(read(it, "renamed"), ("AES256", whole))
    same(it.get("k", PartNumber=2), whole[5 * MIB :])
    same(it.get("k", Range="bytes=-130001"), whole[-130_001:])
    other = {"Bucket": it.create_bucket(f"{it.bucket}-2"), "Key": "k"}
    same(
        it.s3.copy_object(**other, CopySource=it.at("k"))["ServerSideEncryption"],
        "AES256",
    )
    same(it.s3.get_object(**other)["Body"].read(), whole)


def default_encryption(it: Setting) -> None:
    members = [it.client(member=member) for member in range(3)]
    it.put("large", bytes(20_000))
    for member in members:
        member.put_object(**it.at("old"), Body=b"data")
    it.s3.put_bucket_encryption(
        Bucket=it.bucket,
        ServerSideEncryptionConfiguration=configuration(bucket_key=True),
    )
    same(
        {
            member.put_object(**it.at("put"), Body=b"data").get("ServerSideEncryption")
            for member in members
        },
        {"AES256"},
    )
    same(
        it.s3.get_bucket_encryption(Bucket=it.bucket)[
            "ServerSideEncryptionConfiguration"
        ],
        configuration(bucket_key=True),
    )
    same(
        it.post_form(
            it.s3.generate_presigned_post(it.bucket, "form")["fields"], b"data"
        ).code,
        "204",
    )
    it.s3.copy_object(**it.at("copy"), CopySource=it.at("old"))
    steps = [
        {"op": "copy", "source": source, "key": f"from-{source}"}
        for source in ["old", "put"]
    ]
    same(
        it.transaction(
            {"op": "put", "key": "step", "data": base64.b64encode(b"data").decode()},
            *steps,
        ).code,
        "200",
    )
    same(
        it.transaction({"op": "copy", "source": "large", "key": "no"}).code,
        "InvalidRequest",
    )
    same(read(it, "old"), (None, b"data"))
    for key in ["old", "put"]:
        it.s3.copy_object(**it.at(key), CopySource=it.at(key))
    it.s3.delete_bucket_encryption(Bucket=it.bucket)
    same(
        {
            member.put_object(**it.at("new")).get("ServerSideEncryption")
            for member in members
        },
        {None},
    )
    same(
        {
            read(it, key)
            for key in ["put", "form", "copy", "step", "from-old", "from-put", "old"]
        },
        {("AES256", b"data")},
    )
    with refused("ServerSideEncryptionConfigurationNotFoundError"):
        it.s3.get_bucket_encryption(Bucket=it.bucket)


def members_agree_on_a_new_key(it: Setting) -> None:
    members = [it.client(member=member) for member in range(6)]
    for _ in range(2):
        with ThreadPoolExecutor(6) as pool:
            list(
                pool.map(
                    lambda at: members[at].put_object(
                        **it.at(str(at)), Body=b"data", **AES
                    ),
                    range(6),
                )
            )
        same({read(it, str(at)) for at in range(6)}, {("AES256", b"data")})
        it.remove_bucket(it.bucket)
        it.s3.create_bucket(Bucket=it.bucket)


def refused_encryption(it: Setting) -> None:
    name = "x-amz-server-side-encryption"
    for headers, code, word in [
        ({name: "aws:kms"}, "NotImplemented", b"KMS"),
        ({name: "AES256", f"{name}-aws-kms-key-id": "a"}, "InvalidArgument", b"KMS"),
        ({name: "aes256"}, "InvalidArgument", b"AES256"),
        ({f"{name}-customer-algorithm": "AES256"}, "InvalidArgument", b"TLS"),
    ]:
        for method, query in [("PUT", ""), ("POST", "?uploads")]:
            answer = it.signed(method, f"/{it.bucket}/k{query}", b"", headers)
            same((answer.code, word in answer.body), (code, True))
    with refused("NotImplemented"):
        it.s3.put_bucket_encryption(
            Bucket=it.bucket, ServerSideEncryptionConfiguration=configuration("aws:kms")
        )
    upload = it.s3.create_multipart_upload(**it.at("k"))["UploadId"]
    same(
        it.signed(
            "PUT",
            f"/{it.bucket}/k?partNumber=1&uploadId={upload}",
            b"",
            {name: "AES256"},
        ).code,
        "InvalidRequest",
    )
    same(it.keys(), [])


def renames_refuse_to_encrypt(it: Setting) -> None:
    it.put("a")
    steps = b'[{"op": "rename", "source": "a", "key": "b"}]'
    answer = it.signed("POST", f"/{it.bucket}?transaction", steps, {"x-amz-server-side-encryption": "AES256"})
    same((answer.code, it.keys()), ("InvalidRequest", ["a"]))


CHECKS: list[Check] = [
    encrypted_sizes_and_ranges,
    encrypted_parts_and_copies,
    default_encryption,
    members_agree_on_a_new_key,
    refused_encryption,
    renames_refuse_to_encrypt,
]
