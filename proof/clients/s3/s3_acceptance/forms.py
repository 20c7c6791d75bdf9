"""Uploads by POST form."""

import base64
import hashlib
import hmac
import json
import random
from typing import Any

from .answers import elements
from .setting import MIB, Answer, Check, Headers, Setting, Signer, read_answer, same

TYPE = {"content-type": "multipart/form-data; boundary=b0undary"}
PART = "--b0undary\r\nContent-Disposition: form-data; name="


def opening(fields: Headers, file_name: str = "a.txt") -> bytes:
    text = "".join(
        f'{PART}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()
    )
    return f'{text}{PART}"file"; filename="{file_name}"\r\n\r\n'.encode()


def post(
    it: Setting, fields: Headers, data: bytes = b"data", file_name: str = "a.txt"
) -> Answer:
    end = f'\r\n{PART}"key"\r\n\r\nafter the file\r\n--b0undary--\r\n'
    return it.unsigned(
        "POST", f"/{it.bucket}", opening(fields, file_name) + data + end.encode(), TYPE
    )


def signed(
    it: Setting,
    fields: Headers,
    *conditions: Any,
    age: int = 0,
    until: str = "2100-01-01T00:00:00Z",
) -> Headers:
    """Adds a policy that allows any value in these fields, within the conditions."""
    signer = Signer(it.key, skew_seconds=-age)
    own = {
        "x-amz-algorithm": "AWS4-HMAC-SHA256",
        "x-amz-credential": f"{signer.id}/{signer.scope}",
        "x-amz-date": signer.date,
    }
    exact = [{name: value} for name, value in (own | {"bucket": it.bucket}).items()]
    free = [["starts-with", f"${name}", ""] for name in fields]
    policy = base64.b64encode(
        json.dumps(
            {"expiration": until, "conditions": [*exact, *free, *conditions]}
        ).encode()
    )
    return (
        fields
        | own
        | {
            "policy": policy.decode(),
            "x-amz-signature": hmac.digest(signer.secret, policy, "sha256").hex(),
        }
    )


def a_form_answers_with_the_stored_key(it: Setting) -> None:
    it.enable_versioning()
    etag = hashlib.md5(b"data").hexdigest()
    url = f"{it.endpoint}/{it.bucket}/up/a%3B%20%26%C3%BC"

    def ask(**wishes: str) -> Answer:
        return post(
            it,
            signed(it, {"key": "up/${filename}"} | wishes),
            file_name="C:\\folder\\a; &ü",
        )

    for wish, status in [
        ("200", 200),
        ("204", 204),
        ("404", 204),
        ("x", 204),
        ("201", 201),
    ]:
        answer = ask(success_action_status=wish, success_action_redirect="no URL")
        same(
            (answer.status, answer.headers["location"], answer.headers["etag"]),
            (status, url, f'"{etag}"'),
        )
        same(it.get("up/a; &ü", VersionId=answer.headers["x-amz-version-id"]), b"data")
    same(
        elements(answer),
        {"Location": url, "Bucket": it.bucket, "Key": "up/a; &ü", "ETag": f'"{etag}"'},
    )
    query = f"bucket={it.bucket}&key=up%2Fa%3B%20%26%C3%BC&etag=%22{etag}%22"
    for field in ["success_action_redirect", "redirect"]:
        answer = ask(**{field: "http://localhost/done?a=1#top"})
        same(
            (answer.status, answer.headers["location"]),
            (303, f"http://localhost/done?a=1&{query}#top"),
        )


def a_form_takes_text_in_any_script(it: Setting) -> None:
    fields = {"key": "k", "x-amz-meta-name": "${filename}", "Content-Disposition": "inline; filename=日本語"}
    same(post(it, signed(it, fields), file_name="Übersicht.pdf").status, 204)
    headers = it.signed("GET", f"/{it.bucket}/k").headers
    texts = [headers[name].encode("latin-1").decode() for name in ["x-amz-meta-name", "content-disposition"]]
    same(texts, ["Übersicht.pdf", "inline; filename=日本語"])


def a_form_takes_what_a_put_takes(it: Setting) -> None:
    tags = "<Tagging><TagSet><Tag><Key>a b</Key><Value>c+d=</Value></Tag></TagSet></Tagging>"
    fields = {
        "KEY": "${filename}",
        "x-amz-meta-name": "${filename}",
        "Expires": "0",
        "tagging": tags,
    }
    fields |= {"x-amz-server-side-encryption": "AES256", "If-None-Match": "*"}
    same(
        post(it, signed(it, fields | {"Content-MD5": "A" * 22 + "=="})).code,
        "BadDigest",
    )
    same(
        post(it, signed(it, fields | {"x-amz-website-redirect-location": "/"})).code,
        "NotImplemented",
    )
    same([post(it, signed(it, fields)).status for _ in range(2)], [204, 412])
    answer = it.signed("GET", f"/{it.bucket}/a.txt")
    names = ["x-amz-meta-name", "expires", "x-amz-server-side-encryption"]
    same(
        [answer.body, *(answer.headers[name] for name in names)],
        [b"data", "a.txt", "0", "AES256"],
    )
    same(
        it.s3.get_object_tagging(**it.at("a.txt"))["TagSet"],
        [{"Key": "a b", "Value": "c+d="}],
    )


def a_form_is_held_to_its_policy(it: Setting) -> None:
    key = {"key": "${filename}"}
    good = signed(
        it, key, ["starts-with", "$key", "a."], ["content-length-range", 4, 4]
    )
    old = it.client(signature_version="s3").generate_presigned_post(it.bucket, "a.txt")[
        "fields"
    ]
    for fields, code in [
        (good | {"key": "b"}, "AccessDenied"),
        (good | {"x-amz-meta-extra": "1"}, "AccessDenied"),
        (good | {"bucket": "another"}, "AccessDenied"),
        (good | {"Key": "a.other"}, "InvalidArgument"),
        (good | {"policy": signed(it, key)["policy"]}, "SignatureDoesNotMatch"),
        (old | {"policy": good["policy"]}, "SignatureDoesNotMatch"),
        (old | {"AWSAccessKeyId": "nobody"}, "InvalidAccessKeyId"),
        (good | {"x-ignore-a": "a" * 21_000}, "MaxPostPreDataLengthExceeded"),
        (good | {"key": "a." * 513}, "KeyTooLongError"),
        (signed(it, key, {"bucket": "another"}), "AccessDenied"),
        (signed(it, key, {"acl": "private"}), "AccessDenied"),
        (
            signed(
                it,
                key | {"Content-Type": "image/a,text/html"},
                ["starts-with", "$Content-Type", "image/"],
            ),
            "AccessDenied",
        ),
        (signed(it, key, ["content-length-range", 5, 9]), "EntityTooSmall"),
        (signed(it, key, ["content-length-range", 0, 3]), "EntityTooLarge"),
        (signed(it, key, ["content-length-range", -1, 9]), "InvalidPolicyDocument"),
        (signed(it, key, ["ends-with", "$key", ""]), "InvalidPolicyDocument"),
        *(
            ({name: good[name] for name in good if name != missing}, "InvalidArgument")
            for missing in good
        ),
    ]:
        same((post(it, fields).code, fields), (code, fields))
    same(it.keys(), [])
    same(
        [post(it, fields | {"x-ignore-a": "b"}).code for fields in [good, old]],
        ["204", "204"],
    )


def a_form_lasts_as_long_as_its_policy(it: Setting) -> None:
    same(post(it, signed(it, {"key": "a"}, age=3600)).code, "204")
    same(
        post(it, signed(it, {"key": "a"}, until="2020-01-01T00:00:00.000Z")).code,
        "AccessDenied",
    )


def a_form_is_streamed(it: Setting) -> None:
    fields = signed(it, {"key": "a"})
    for data in [b"", b"\r\n--b0undar" * 1000, random.Random(1).randbytes(40 * MIB)]:
        same(post(it, fields, data).code, "204")
        assert it.get("a") == data
    limited = opening(signed(it, {"key": "b"}, ["content-length-range", 0, 50_000]))
    same(
        it.unsigned("POST", f"/{it.bucket}", limited + bytes(30_000), TYPE).code,
        "MalformedPOSTRequest",
    )
    for length, beginning in [(100 * MIB, limited + bytes(60_000)), (6 << 30, b"")]:
        connection = it.begin(
            "POST", f"/{it.bucket}", TYPE | {"content-length": str(length)}, None
        )
        connection.sendall(beginning)
        same(read_answer(connection).code, "EntityTooLarge")
    same(it.keys(), ["a"])


def a_form_is_not_signed_in_the_future(it: Setting) -> None:
    codes = [post(it, signed(it, {"key": "a"}, age=age)).code for age in [-60, -86_400]]
    same(codes, ["204", "RequestTimeTooSkewed"])


def a_form_ignores_no_protection_in_a_header(it: Setting) -> None:
    def ask(fields: Headers, headers: Headers) -> str:
        body = opening(signed(it, {"key": "a"} | fields)) + b"data\r\n--b0undary--\r\n"
        return it.unsigned("POST", f"/{it.bucket}", body, TYPE | headers).code

    encrypted = {"x-amz-server-side-encryption": "AES256"}
    same(ask(encrypted, encrypted), "204")
    for headers in [encrypted, {"x-amz-object-lock-legal-hold": "ON"}, {"x-amz-acl": "public-read"}]:
        same(ask({}, headers), "NotImplemented")


def the_errors_of_a_form_have_their_elements(it: Setting) -> None:
    it.put("a")
    for fields, name, value in [
        ({"key": "a", "If-None-Match": "*"}, "Condition", "If-None-Match"),
        ({"key": "b", "If-Match": "x"}, "Key", "b"),
    ]:
        same(elements(post(it, signed(it, fields))).get(name), value)


CHECKS: list[Check] = [
    a_form_is_not_signed_in_the_future,
    a_form_ignores_no_protection_in_a_header,
    the_errors_of_a_form_have_their_elements,
    a_form_answers_with_the_stored_key,
    a_form_takes_text_in_any_script,
    a_form_takes_what_a_put_takes,
    a_form_is_held_to_its_policy,
    a_form_lasts_as_long_as_its_policy,
    a_form_is_streamed,
]
