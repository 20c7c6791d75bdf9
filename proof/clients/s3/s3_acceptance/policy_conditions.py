"""Policies with conditions and variables. A denial holds on every way to the same effect."""

import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

from .setting import Check, Setting, Signer, refused, same


def rule(effect: str, actions: str, rest: str = "/*", **conditions: dict[str, Any]) -> dict[str, Any]:
    """Returns a statement for everybody. `rest` follows the bucket's name in the resource."""
    names = [f"s3:{name}" for name in actions.split()]
    statement = {"Effect": effect, "Principal": {"AWS": ["*"]}, "Action": names, "Resource": f"@{rest}"}
    return statement | ({"Condition": conditions} if conditions else {})


def set_rules(it: Setting, *statements: dict[str, Any]) -> None:
    text = json.dumps({"Version": "2012-10-17", "Statement": statements})
    it.s3.put_bucket_policy(Bucket=it.bucket, Policy=text.replace("@", f"arn:aws:s3:::{it.bucket}"))


def public(it: Setting, *targets: str) -> list[int]:
    return [it.unsigned("GET", f"/{it.bucket}{target}").status for target in targets]


def denied(request: Callable[..., Any], **parameters: Any) -> None:
    with refused("AccessDenied"):
        request(**parameters)


def upload_one_part(s3: Any, at: dict[str, str], **more: Any) -> dict[str, Any]:
    """Returns the parameters for the completion."""
    upload = at | {"UploadId": s3.create_multipart_upload(**at, **more)["UploadId"]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]
    return upload | {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": etag}]}}


def the_right_to_list_shows_that_a_key_is_missing(it: Setting) -> None:
    it.enable_versioning()
    it.put("public/there")
    it.s3.delete_object(**it.at("public/deleted"))
    set_rules(it, rule("Allow", "ListBucket", "", StringLike={"s3:prefix": "public/*"}), rule("Deny", "GetObject", "/public/not"))
    same(public(it, "/public/a", "/public/deleted"), [404, 404])
    same(public(it, "/public/there", "/public/not", "/private/a", "/public/a?versionId=null"), [403] * 4)
    assert "x-amz-version-id" not in it.unsigned("HEAD", f"/{it.bucket}/public/deleted").headers


def each_key_has_its_own_folder(it: Setting) -> None:
    # The two keys have the same name.
    ann, bob = (it.create_key("--read", f"{it.bucket}-other") for _ in range(2))
    own = "${aws:username}/*"
    set_rules(it, rule("Allow", "*Object", f"/{own}"), rule("Allow", "ListBucket", "", StringLike={"s3:prefix": own}))
    s3 = it.client(ann)
    s3.put_object(**it.at(f"{ann[0]}/old/a"))
    s3.rename_object(**it.at(f"{ann[0]}/new/"), RenameSource=f"{ann[0]}/old/")
    same(s3.list_objects_v2(Bucket=it.bucket, Prefix=f"{ann[0]}/")["KeyCount"], 1)
    with refused("NoSuchKey"):
        s3.get_object(**it.at(f"{ann[0]}/missing"))
    denied(it.client(bob).get_object, **it.at(f"{ann[0]}/new/a"))
    denied(s3.rename_object, **it.at(f"{bob[0]}/"), RenameSource=f"{ann[0]}/")
    denied(s3.list_objects_v2, Bucket=it.bucket)
    denied(s3.list_objects, Bucket=it.bucket, Prefix=ann[0])
    same(public(it, "?prefix=/"), [403])
    set_rules(it, rule("Allow", "ListBucket", "") | {"Principal": {"AWS": f"arn:aws:iam::111122223333:user/{bob[0]}"}})
    same([it.signed("GET", f"/{it.bucket}", key=key).status for key in [ann, bob]], [403, 200])
    same(it.s3.get_bucket_policy_status(Bucket=it.bucket)["PolicyStatus"], {"IsPublic": False})
    with refused("MalformedPolicy"):
        set_rules(it, rule("Deny", "*") | {"Principal": {"AWS": f"arn:aws:iam::quorate:user/{it.bucket}"}})


def conditions_see_the_circumstances(it: Setting) -> None:
    it.put("a")
    headers = {"referer": "https://example.org/a", "user-agent": "tool"}
    headers |= {"x-forwarded-proto": "https"}
    for network in ["127.0.0.0/8", "192.0.2.0/24"]:
        set_rules(it, rule("Allow", "GetObject", "/*", IpAddress={"aws:SourceIp": network}))
        same(it.unsigned("GET", f"/{it.bucket}/a", b"", {"x-forwarded-for": "192.0.2.1"}).status, 403)
    for operator, name, holding, failing in [
        ("IpAddress", "aws:SourceIp", "127.0.0.0/8", "192.0.2.0/24"),
        ("Bool", "aws:SecureTransport", False, "true"),
        ("StringLike", "aws:Referer", "https://example.org/*", "https://example.com/*"),
        ("StringEquals", "aws:UserAgent", "tool", "other"),
        ("DateGreaterThan", "aws:CurrentTime", "2020-01-01T00:00:00Z", "2999-01-01"),
        ("StringEquals", "s3:versionid", "null", "other"),
    ]:
        for value, status in [(holding, 200), (failing, 403)]:
            set_rules(it, rule("Allow", "GetObjectVersion", "/*", **{operator: {name: value}}))
            same((name, it.unsigned("GET", f"/{it.bucket}/a?versionId=null", b"", headers).status), (name, status))
    key = it.create_key("--write", it.bucket)
    set_rules(
        it,
        rule("Deny", "*", NumericGreaterThan={"s3:signatureAge": 600_000}),
        rule("Deny", "*", "/form", StringEquals={"s3:authType": "POST"}),
    )
    urls = [Signer(key, skew_seconds=-age).presign("GET", it.host, f"/{it.bucket}/a", {}, 9999) for age in [0, 700]]
    same([it.unsigned("GET", url).status for url in urls], [200, 403])
    sign = it.client(key, signature_version="s3v4").generate_presigned_post
    same([it.post_form(sign(it.bucket, name)["fields"], b"a").status for name in ["b", "form"]], [204, 403])


def what_an_operation_ignores_allows_nothing(it: Setting) -> None:
    it.put("a")
    folder = {"s3:prefix": "open/", "s3:delimiter": "/"}
    set_rules(
        it,
        rule("Allow", "*", "*", StringEquals=folder, NumericLessThanEquals={"s3:max-keys": 10}),
        rule("Allow", "*", StringEquals={"s3:RequestObjectTag/team": "a"}),
        rule("Allow", "GetObject", "/a"),
    )
    query = "prefix=open/&delimiter=/&max-keys=10"
    same(public(it, f"?{query}", f"?versions&{query}"), [200, 200])
    same(public(it, f"?{query}0", f"/a?acl&{query}", f"?acl&{query}", f"/missing?{query}"), [403] * 4)
    tagged = {"x-amz-tagging": "team=a"}
    same(it.unsigned("PUT", f"/{it.bucket}/b", b"", tagged).status, 200)
    same(it.unsigned("GET", f"/{it.bucket}/b", b"", tagged).status, 403)
    same(it.unsigned("PUT", f"/{it.bucket}/c", b"", tagged | {"x-amz-copy-source": f"{it.bucket}/a"}).status, 403)
    same(it.unsigned("PUT", f"/{it.bucket}/c", b"", {"x-amz-tagging": "TEAM=a&team=b"}).status, 403)


def every_way_to_write_meets_the_condition(it: Setting) -> None:
    key = it.create_key("--write", it.bucket)
    s3, to = it.client(key), it.at("in/a")
    it.put("out/plain")
    for name, value, good in [
        ("s3:RequestObjectTag/team", "a", {"Tagging": "team=a"}),
        ("s3:x-amz-server-side-encryption", "AES256", {"ServerSideEncryption": "AES256"}),
    ]:
        set_rules(it, rule("Deny", "PutObject", "/in/*", StringNotEquals={name: value}))
        denied(s3.put_object, **to)
        denied(s3.create_multipart_upload, **to)
        denied(s3.complete_multipart_upload, **upload_one_part(it.s3, to))
        denied(s3.copy_object, **to, CopySource=it.at("out/plain"))
        denied(s3.rename_object, **to, RenameSource="out/plain")
        denied(s3.rename_object, **it.at("in/"), RenameSource="out/")
        same(it.post_form(s3.generate_presigned_post(it.bucket, "in/a")["fields"], b"a").code, "AccessDenied")
        for step in [{"op": "put", "data": ""}, {"op": "copy", "source": "out/plain"}, {"op": "rename", "source": "out/plain"}]:
            same(it.transaction(step | {"key": "in/a"}, key=key).code, "AccessDenied")
        s3.put_object(**it.at("good"), **good)
        replaced = [{"op": "put", "key": "good", "data": ""}, {"op": "rename", "key": "in/a", "source": "good"}]
        assert it.transaction(*replaced, key=key).status in (400, 403)
        s3.rename_object(**to, RenameSource="good")
        s3.put_object(**to, **good)
        s3.complete_multipart_upload(**upload_one_part(s3, to, **good))


def a_policy_demands_preconditions(it: Setting) -> None:
    key = it.create_key("--write", it.bucket)
    s3, etag = it.client(key), it.put("kept")["ETag"]
    set_rules(
        it,
        rule("Deny", "PutObject", Null={"s3:if-none-match": True}, Bool={"s3:ObjectCreationOperation": True}),
        rule("Deny", "DeleteObject", "/kept", Null={"s3:if-match": True}),
    )
    completion = upload_one_part(s3, it.at("a"))
    denied(s3.complete_multipart_upload, **completion)
    s3.complete_multipart_upload(**completion, IfNoneMatch="*")
    denied(s3.rename_object, **it.at("kept"), RenameSource="a")
    s3.rename_object(**it.at("b"), RenameSource="a", DestinationIfNoneMatch="*")
    put = {"op": "put", "key": "c", "data": ""}
    steps = [put, {"op": "delete", "key": "kept"}, put | {"if_none_match": "*"}]
    same([it.transaction(step, key=key).status for step in steps], [403, 403, 200])
    denied(s3.delete_object, **it.at("kept"), VersionId="null")
    for more, outcome in [({}, "Errors"), ({"ETag": etag}, "Deleted")]:
        assert outcome in s3.delete_objects(Bucket=it.bucket, Delete={"Objects": [{"Key": "kept"} | more]})


def the_tags_of_an_object_decide(it: Setting) -> None:
    key = it.create_key("--write", it.bucket)
    s3, secret = it.client(key), it.at("a/secret")
    it.enable_versioning()
    version = {name: it.put(f"a/{name}", Tagging=f"class={name}")["VersionId"] for name in ["open", "secret", "fixed"]}
    set_rules(
        it,
        rule("Allow", "GetObject", StringEquals={"s3:ExistingObjectTag/class": "open"}),
        rule("Deny", "GetObject", StringEquals={"s3:ExistingObjectTag/class": "secret"}),
        rule("Deny", "*ObjectTagging", StringEquals={"s3:ExistingObjectTag/class": "fixed"}),
    )
    same(public(it, "/a/open", "/a/fixed", "/a/missing"), [200, 403, 403])
    denied(s3.get_object, **secret, VersionId=version["secret"])
    denied(s3.get_object_attributes, **secret, ObjectAttributes=["ETag"])
    denied(s3.copy_object, **it.at("b"), CopySource=secret)
    denied(s3.rename_object, **it.at("b"), RenameSource="a/secret")
    denied(s3.rename_object, **it.at("b/"), RenameSource="a/")
    same(it.transaction({"op": "copy", "key": "b", "source": "a/secret"}, key=key).status, 403)
    fixed, tags = it.at("a/fixed"), {"TagSet": [{"Key": "class", "Value": "other"}]}
    denied(s3.put_object_tagging, **fixed, Tagging=tags)
    denied(s3.delete_object_tagging, **fixed, VersionId=version["fixed"])
    denied(s3.copy_object, **fixed, CopySource=fixed, TaggingDirective="REPLACE", Tagging="class=open")
    same(s3.put_object_tagging(**it.at("a/open"), Tagging=tags)["VersionId"], version["open"])
    same(public(it, "/a/open"), [403])
    s3.rename_object(**it.at("b"), RenameSource="a/open")
    with refused("MethodNotAllowed"):
        it.s3.put_object_tagging(**it.at("b"), Tagging=tags, VersionId=it.s3.delete_object(**it.at("b"))["VersionId"])


def a_policy_limits_retention(it: Setting) -> None:
    it.enable_versioning()
    it.s3.put_object_lock_configuration(Bucket=it.bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    set_rules(it, rule("Deny", "PutObjectRetention", NumericGreaterThan={"s3:object-lock-remaining-retention-days": 10}))
    s3 = it.client(it.create_key("--write", it.bucket))
    short, long = (datetime.now(UTC) + timedelta(days=days) for days in [10, 10.5])
    denied(s3.put_object, **it.at("a"), ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=long)
    version = s3.put_object(**it.at("a"), ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=short)["VersionId"]
    denied(s3.put_object_retention, **it.at("a"), Retention={"Mode": "GOVERNANCE", "RetainUntilDate": long})
    it.s3.delete_object(**it.at("a"), VersionId=version, BypassGovernanceRetention=True)


def actions_are_named_or_excepted(it: Setting) -> None:
    s3 = it.client(it.create_key("--write", it.bucket))
    it.put("a")
    it.set_policy(("Deny", "GetObjectAttributes", "/*"), ("Allow", "GetObjectVersionAttributes", "/*"))
    denied(s3.get_object_attributes, **it.at("a"), ObjectAttributes=["ETag"], VersionId="null")
    s3.head_object(**it.at("a"))
    set_rules(it, {"Effect": "Deny", "Principal": "*", "NotAction": "s3:DeleteObject", "NotResource": "@/free/*"})
    denied(s3.put_object, **it.at("a"))
    s3.put_object(**it.at("free/a"))
    s3.delete_object(**it.at("a"))


def an_account_may_be_a_variable(it: Setting) -> None:
    set_rules(it, rule("Deny", "PutObject", ArnLike={"aws:PrincipalArn": "arn:aws:iam::${aws:PrincipalAccount}:user/*"}))
    denied(it.client(it.create_key("--write", it.bucket)).put_object, **it.at("a"))


def an_account_number_is_no_key(it: Setting) -> None:
    with refused("MalformedPolicy"):
        set_rules(it, rule("Deny", "*") | {"Principal": {"AWS": "111122223333"}})


CHECKS: list[Check] = [
    an_account_may_be_a_variable,
    an_account_number_is_no_key,
    the_right_to_list_shows_that_a_key_is_missing,
    each_key_has_its_own_folder,
    conditions_see_the_circumstances,
    what_an_operation_ignores_allows_nothing,
    every_way_to_write_meets_the_condition,
    a_policy_demands_preconditions,
    the_tags_of_an_object_decide,
    a_policy_limits_retention,
    actions_are_named_or_excepted,
]
