"""Access keys, their grants, and bucket policies."""

import json
import time
from typing import Any

from .setting import Check, Key, Setting, refused, same

NONE, READ, WRITE, ADMIN = range(4)

TAGS = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
UPLOAD = "uploadId=" + "0" * 16

# Every operation with the least grant that allows it. They need not succeed, only get past the check.
OPERATIONS: list[tuple[int, str, str, bytes]] = [
    *((READ, "GET", f"?{name}", b"") for name in ["list-type=2", "prefix", "versions", "uploads"]),
    *((READ, "GET", f"?{name}", b"") for name in ["location", "versioning", "acl", "tagging", "cors", "lifecycle"]),
    *((READ, "GET", f"/a?{name}", b"") for name in ["partNumber=1", "versionId=null", "acl", "tagging", "attributes", UPLOAD]),
    (READ, "HEAD", "", b""),
    (READ, "HEAD", "/a", b""),
    (READ, "POST", "?transaction", b'[{"op": "check", "key": "a", "if_match": "*"}]'),
    *((WRITE, "PUT", target, TAGS) for target in ["/b", "/a?tagging", f"/a?partNumber=1&{UPLOAD}"]),
    *((WRITE, "DELETE", target, b"") for target in ["/b", "/b?versionId=null", "/a?tagging", f"/a?{UPLOAD}"]),
    (WRITE, "PUT", "/a?acl", b""),
    (WRITE, "POST", "/a?uploads", b""),
    (WRITE, "POST", f"/a?{UPLOAD}", b"<CompleteMultipartUpload></CompleteMultipartUpload>"),
    (WRITE, "POST", "?delete", b"<Delete><Object><Key>b</Key></Object></Delete>"),
    (WRITE, "POST", "?transaction", b'[{"op": "put", "key": "b", "data": ""}]'),
    (WRITE, "POST", "?transaction", b'[{"op": "copy", "key": "b", "source": "a"}]'),
    (WRITE, "POST", "?transaction", b'[{"op": "rename", "key": "c", "source": "b"}]'),
    (WRITE, "POST", "?transaction", b'[{"op": "delete", "key": "b"}]'),
    *((ADMIN, "DELETE", target, b"") for target in ["", "?policy", "?cors", "?lifecycle", "?tagging"]),
    (ADMIN, "GET", "?policy", b""),
    (ADMIN, "PUT", "?policy", b'{"Statement": {"Effect": "Deny", "Principal": "nobody", "Action": "*", "Resource": "*"}}'),
    (ADMIN, "PUT", "?acl", b""),
    (ADMIN, "PUT", "?tagging", TAGS),
    (ADMIN, "PUT", "?versioning", b"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"),
    (ADMIN, "PUT", "?lifecycle", b"<LifecycleConfiguration><Rule><Status>Enabled</Status></Rule></LifecycleConfiguration>"),
    (
        ADMIN,
        "PUT",
        "?cors",
        b"<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
    ),
]


def every_operation_needs_its_grant(it: Setting) -> None:
    it.put("a")
    callers: list[tuple[int, Key | None]] = [(NONE, None), (NONE, it.create_key("--admin", f"{it.bucket}-other"))]
    callers += [
        (level, it.create_key(flag, it.bucket)) for level, flag in [(READ, "--read"), (WRITE, "--write"), (ADMIN, "--admin")]
    ]
    copy, rename = {"x-amz-copy-source": f"{it.bucket}/a"}, {"x-amz-rename-source": "b"}
    requests = [(*operation, {"x-amz-object-attributes": "ETag"}) for operation in OPERATIONS]
    requests += [(WRITE, "PUT", "/b", b"", copy), (WRITE, "PUT", f"/b?partNumber=1&{UPLOAD}", b"", copy)]
    for needed, method, target, body, headers in [*requests, (WRITE, "PUT", "/c?renameObject", b"", rename)]:
        for level, key in callers:
            request = (method, f"/{it.bucket}{target}", body, headers)
            answer = it.signed(*request, key=key) if key else it.unsigned(*request)
            is_denied = answer.status == 403 or b"AccessDenied" in answer.body
            assert is_denied == (level < needed) and answer.status < 500, f"{method} {target} with level {level}: {answer}"
    same(it.post_form({"key": "form"}, b"x").code, "AccessDenied")
    for level, key in callers[1:]:
        fields = it.client(key).generate_presigned_post(it.bucket, "form")["fields"]
        same(it.post_form(fields, b"x").code, "204" if level >= WRITE else "AccessDenied")


def keys_stay_in_their_buckets(it: Setting) -> None:
    key, own = it.create_key("--admin", f"{it.bucket}-*", is_deleted=False), f"{it.bucket}-own"
    s3, elsewhere = it.client(key), it.client(key, member=1)
    it.put("secret")
    elsewhere.create_bucket(Bucket=own)
    it.undo.callback(it.remove_bucket, own)
    same([entry["Name"] for entry in s3.list_buckets()["Buckets"]], [own])
    same(it.unsigned("GET", "/").code, "AccessDenied")
    with refused("AccessDenied"):
        s3.create_bucket(Bucket=f"{it.bucket}x")
    with refused("AccessDenied"):
        s3.copy_object(Bucket=own, Key="a", CopySource=it.at("secret"))
    upload = s3.create_multipart_upload(Bucket=own, Key="a")["UploadId"]
    with refused("AccessDenied"):
        s3.upload_part_copy(Bucket=own, Key="a", UploadId=upload, PartNumber=1, CopySource=it.at("secret"))
    # Not even the root key reaches the bucket that has the keys.
    same(it.signed("GET", f"/.keys/{key[0]}").code, "InvalidBucketName")
    same(it.signed("PUT", f"/{own}/a", b"", {"x-amz-copy-source": f".keys/{key[0]}"}).code, "InvalidArgument")
    assert not any(entry["Name"].startswith(".") for entry in it.s3.list_buckets()["Buckets"])
    it.delete_key(key[0])
    time.sleep(1.1)
    for client in [s3, elsewhere]:
        with refused("InvalidAccessKeyId"):
            client.list_buckets()


def policies(it: Setting) -> None:
    def statement(effect: str, principal: str, action: str, keys: str) -> dict[str, Any]:
        return {
            "Effect": effect,
            "Principal": {"AWS": principal},
            "Action": action,
            "Resource": f"arn:aws:s3:::{it.bucket}/{keys}",
        }

    guest, writer = it.create_key("--read", f"{it.bucket}-other"), it.create_key("--write", it.bucket)
    for key in ["public/a", "private", "tree/kept/a", "tree/b"]:
        it.put(key)
    statements = [
        statement("Allow", "*", "s3:GetObject", "public/*"),
        statement("Allow", guest[0], "s3:Put*", "inbox/*"),
        statement("Deny", writer[0], "s3:DeleteObject", "tree/kept/*"),
        statement("Deny", writer[0], "s3:GetObject", "private"),
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    it.s3.put_bucket_policy(Bucket=it.bucket, Policy=policy)
    with refused("MalformedPolicy"):
        conditional = statements[0] | {"Condition": {"StringEquals": {"aws:SourceVpc": "vpc-1"}}}
        it.s3.put_bucket_policy(Bucket=it.bucket, Policy=json.dumps({"Statement": [conditional]}))
    same(it.s3.get_bucket_policy(Bucket=it.bucket)["Policy"], policy)
    same(
        [it.unsigned("GET", f"/{it.bucket}/{key}").status for key in ["public/a", "public/missing", "private", ""]],
        [200, 403, 403, 403],
    )
    same([it.signed("PUT", f"/{it.bucket}/{key}", key=guest).status for key in ["inbox/a", "public/a"]], [200, 403])
    s3 = it.client(writer)
    for source, key in [("tree/kept/a", "b"), ("tree/", "moved/"), ("private", "public/b")]:
        with refused("AccessDenied"):
            s3.rename_object(**it.at(key), RenameSource=source)
    with refused("AccessDenied"):
        s3.copy_object(**it.at("public/b"), CopySource=it.at("private"))
    for denied in [{"op": "delete", "key": "tree/kept/a"}, {"op": "copy", "key": "public/b", "source": "private"}]:
        same(it.transaction({"op": "put", "key": "new", "data": ""}, denied, key=writer).code, "AccessDenied")
    answer = s3.delete_objects(Bucket=it.bucket, Delete={"Objects": [{"Key": "tree/b"}, {"Key": "tree/kept/a"}]})
    same([(entry["Key"], entry["Code"]) for entry in answer["Errors"]], [("tree/kept/a", "AccessDenied")])
    same(it.keys(), ["inbox/a", "private", "public/a", "tree/kept/a"])
    it.client(member=1).delete_bucket_policy(Bucket=it.bucket)
    time.sleep(1.1)
    same(it.unsigned("GET", f"/{it.bucket}/public/a").status, 403)
    with refused("NoSuchBucketPolicy"):
        it.s3.get_bucket_policy(Bucket=it.bucket)


CHECKS: list[Check] = [every_operation_needs_its_grant, keys_stay_in_their_buckets, policies]
