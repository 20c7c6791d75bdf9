"""A denial holds for every name of what it protects, and for nothing else."""

import json
from concurrent.futures import ThreadPoolExecutor

from .setting import Check, Key, Setting, Signer, refused, same

TAGS = b"<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"


def deletes(it: Setting, writer: Key, key: str, version: str = "") -> set[str]:
    """The codes of all ways to delete something."""
    query, element = (f"?versionId={version}", f"<VersionId>{version}</VersionId>") if version else ("", "")
    several = f"<Delete><Object><Key>{key}</Key>{element}</Object></Delete>".encode()
    answer = it.signed("POST", f"/{it.bucket}?delete", several, key=writer)
    codes = {"AccessDenied" if b"AccessDenied" in answer.body else "200"}
    codes.add(it.signed("DELETE", f"/{it.bucket}/{key}{query}", key=writer).code)
    codes.add(it.signed("DELETE", f"/{key}{query}", b"", {"host": f"{it.bucket}.localhost"}, writer).code)
    if not version:
        codes.add(it.transaction({"op": "delete", "key": key}, key=writer).code)
    return codes


def rename(it: Setting, writer: Key, source: str, key: str) -> str:
    return it.signed("PUT", f"/{it.bucket}/{key}?renameObject", b"", {"x-amz-rename-source": source}, writer).code


def reads(it: Setting, writer: Key, key: str, version: str) -> set[str]:
    """The codes of all ways to read a version."""
    path, source = f"/{it.bucket}/{key}?versionId={version}", {"x-amz-copy-source": f"{it.bucket}/{key}?versionId={version}"}
    upload = it.s3.create_multipart_upload(**it.at("copy"))["UploadId"]
    answers = [
        it.signed("GET", path, key=writer),
        it.signed("GET", f"{path}&attributes", b"", {"x-amz-object-attributes": "ETag"}, writer),
        it.signed("PUT", f"/{it.bucket}/copy", b"", source, writer),
        it.signed("PUT", f"/{it.bucket}/copy?partNumber=1&uploadId={upload}", b"", source, writer),
        it.unsigned("PUT", Signer(writer).presign("PUT", it.host, f"/{it.bucket}/copy", source)),
    ]
    return {answer.code for answer in answers}


def denied_deletes(it: Setting) -> None:
    writer = it.create_key("--write", it.bucket)
    it.put("d/a")
    for action in ["DeleteObject", "DeleteObjectVersion"]:
        it.set_policy(("Deny", action, "/d/a"))
        same(deletes(it, writer, "d/a") | deletes(it, writer, "d/a", "null"), {"AccessDenied"})
        same({rename(it, writer, "d/a", "b"), rename(it, writer, "%64/", "e/")}, {"AccessDenied"})
    it.enable_versioning()
    same(deletes(it, writer, "d/a"), {"200", "204"})
    old, current = it.put("d/a")["VersionId"], it.put("d/a", b"current")["VersionId"]
    same(deletes(it, writer, "d/a", old), {"AccessDenied"})
    it.set_policy(("Deny", "DeleteObject", "/d/a"))
    same(deletes(it, writer, "d/a", current) | deletes(it, writer, "d/a", current.upper()), {"AccessDenied"})
    same(deletes(it, writer, "d/a", old), {"200", "204"})
    with refused("NoSuchVersion"):
        it.get("d/a", VersionId=old)
    same(it.get("d/a"), b"current")


def many_deletes_that_leave_their_versions(it: Setting) -> None:
    s3, keys = it.client(it.create_key("--write", it.bucket)), {str(number) for number in range(200)}
    it.enable_versioning()
    it.set_policy(("Deny", "DeleteObjectVersion", "/*"))
    answer = s3.delete_objects(Bucket=it.bucket, Delete={"Objects": [{"Key": key} for key in keys]})
    same({entry["Key"] for entry in answer["Deleted"] if entry["DeleteMarker"]}, keys)


def denied_reads(it: Setting) -> None:
    writer = it.create_key("--write", it.bucket)
    it.put("a")
    it.set_policy(("Deny", "GetObject", "/a"))
    same(reads(it, writer, "a", "null"), {"AccessDenied"})
    it.enable_versioning()
    old, current = it.put("a")["VersionId"], it.put("a")["VersionId"]
    same([reads(it, writer, "a", version) for version in [current, old]], [{"AccessDenied"}, {"200"}])
    it.set_policy(("Deny", "GetObjectVersion", "/a"))
    same(it.signed("GET", f"/{it.bucket}/a", key=writer).code, "200")


def denied_listings(it: Setting) -> None:
    reader = it.create_key("--read", it.bucket)
    it.set_policy(("Deny", "ListBucket", ""))
    same({it.signed("GET", f"/{it.bucket}{query}", key=reader).code for query in ["", "?list-type=2", "?versions"]}, {"AccessDenied"})


def denied_tags(it: Setting) -> None:
    writer = it.create_key("--write", it.bucket)

    def moves(source: str) -> set[str]:
        copy = it.signed("PUT", f"/{it.bucket}/to/b", b"", {"x-amz-copy-source": f"{it.bucket}/{source}"}, writer)
        step = it.transaction({"op": "copy", "source": source, "key": "to/b"}, key=writer)
        return {copy.code, step.code, rename(it, writer, source, "to/b")}

    it.put("from/tagged", Tagging="k=v")
    for action, keys in [("PutObjectTagging", "/to/*"), ("GetObjectTagging", "/from/*")]:
        it.set_policy(("Deny", action, keys))
        it.put("from/plain")
        same(moves("from/tagged") | {rename(it, writer, "from/", "to/")}, {"AccessDenied"})
        same(moves("from/plain"), {"200"})
    s3 = it.client(writer)
    s3.copy_object(**it.at("to/b"), CopySource=it.at("from/tagged"), TaggingDirective="REPLACE")
    assert "TagCount" not in s3.get_object(**it.at("from/tagged"))
    it.set_policy(("Deny", "*ObjectTagging", "/*"))
    for method, body in [("GET", b""), ("PUT", TAGS), ("DELETE", b"")]:
        same(it.signed(method, f"/{it.bucket}/from/tagged?tagging&versionId=null", body, key=writer).code, "AccessDenied")
    it.set_policy(("Deny", "DeleteObjectTagging", "/*"))
    with refused("AccessDenied"):
        s3.put_object_tagging(**it.at("from/tagged"), Tagging={"TagSet": []})
    with refused("AccessDenied"):
        s3.copy_object(**it.at("from/tagged"), CopySource=it.at("from/tagged"), TaggingDirective="REPLACE")


def a_rename_takes_no_tags_along_that_arrive_meanwhile(it: Setting) -> None:
    writer = it.create_key("--write", it.bucket)
    it.set_policy(("Deny", "PutObjectTagging", "/b"))
    with ThreadPoolExecutor(1) as pool:
        for _ in range(60):
            it.put("a")
            tagged = pool.submit(it.signed, "PUT", f"/{it.bucket}/a?tagging", TAGS)
            assert {rename(it, writer, "a", "b"), tagged.result().code} != {"200"}


def a_delete_takes_no_version_if_versioning_is_suspended_meanwhile(it: Setting) -> None:
    """Without versioning a delete's marker is the null version, which only a caller with the right to versions may replace."""
    writer = it.create_key("--write", it.bucket)
    it.set_policy(("Deny", "DeleteObjectVersion", "/a"))
    suspension = b"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>"
    with ThreadPoolExecutor(1) as pool:
        for _ in range(60):
            it.enable_versioning()
            suspended = pool.submit(it.signed, "PUT", f"/{it.bucket}?versioning", suspension)
            it.signed("DELETE", f"/{it.bucket}/a", key=writer)
            same(suspended.result().code, "200")
    assert "null" not in [marker["VersionId"] for marker in it.s3.list_object_versions(Bucket=it.bucket).get("DeleteMarkers", [])]


def no_policy_gives_the_policy_away(it: Setting) -> None:
    writer, target = it.create_key("--write", it.bucket), f"/{it.bucket}?policy"
    it.set_policy(("Allow", "*", ""), ("Allow", "*", "/*"))
    policy = it.s3.get_bucket_policy(Bucket=it.bucket)["Policy"].encode()
    for method, body in [("GET", b""), ("PUT", policy), ("DELETE", b"")]:
        same({it.unsigned(method, target, body).code, it.signed(method, target, body, key=writer).code}, {"AccessDenied"})


def a_denial_without_a_resource_is_refused(it: Setting) -> None:
    for action, rest in [("GetObject", ""), ("ListBucket", "/*")]:
        with refused("MalformedPolicy"):
            it.set_policy(("Deny", action, rest))


def a_repeated_name_is_refused(it: Setting) -> None:
    deny, allow = (json.dumps({"Effect": effect, "Principal": "*", "Action": "*", "Resource": "*"}) for effect in ["Deny", "Allow"])
    with refused("MalformedPolicy"):
        it.s3.put_bucket_policy(Bucket=it.bucket, Policy=f'{{"Statement": {deny}, "Statement": {allow}}}')
    step = b'[{"op": "delete", "key": "a", "key": "b"}]'
    same(it.signed("POST", f"/{it.bucket}?transaction", step).code, "InvalidArgument")


CHECKS: list[Check] = [
    denied_deletes,
    many_deletes_that_leave_their_versions,
    denied_reads,
    denied_listings,
    denied_tags,
    a_rename_takes_no_tags_along_that_arrive_meanwhile,
    a_delete_takes_no_version_if_versioning_is_suspended_meanwhile,
    no_policy_gives_the_policy_away,
    a_denial_without_a_resource_is_refused,
    a_repeated_name_is_refused,
]
