"""Signatures, framings of bodies, and clients that misbehave."""

import base64
import email.utils
import hmac
import os
import socket
import time
import zlib
from typing import Any

from .setting import MIB, Check, Setting, Signer, read_answer, refused, same, sha256


def crc32(data: bytes) -> str:
    return base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()


def silent_body(it: Setting) -> None:
    connection = it.begin("PUT", f"/{it.bucket}/a", {"content-length": "100"}, Signer(it.key))
    connection.sendall(b"half")
    began = time.monotonic()
    same(read_answer(connection).code, "RequestTimeout")
    assert time.monotonic() - began > 55
    same(it.keys(), [])


def truncated_bodies(it: Setting) -> None:
    for size in [100, 3 * MIB]:
        connection = it.begin("PUT", f"/{it.bucket}/a", {"content-length": str(size + 1)}, Signer(it.key))
        connection.sendall(bytes(size))
        connection.shutdown(socket.SHUT_WR)
        same(read_answer(connection).code, "IncompleteBody")
    same(it.keys(), [])


def answers_before_the_body(it: Setting) -> None:
    def announce(target: str, size: int, more: dict[str, str] | None = None) -> str:
        headers = {"content-length": str(size), "expect": "100-continue"} | (more or {})
        return read_answer(it.begin("PUT", target, headers, Signer(it.key))).code

    it.put("a")
    upload = it.s3.create_multipart_upload(**it.at("a"))["UploadId"]
    for size in [5 * 10**12, (5 << 30) + 1]:
        same(announce(f"/{it.bucket}/a", size), "EntityTooLarge")
        same(announce(f"/{it.bucket}/a?partNumber=1&uploadId={upload}", size), "EntityTooLarge")
    same(announce(f"/{it.bucket}-missing/a", 5 << 30), "NoSuchBucket")
    same(announce(f"/{it.bucket}/a", 5 << 30, {"if-none-match": "*"}), "PreconditionFailed")
    same(announce(f"/{it.bucket}/b?partNumber=1&uploadId={upload}", 5 << 30), "NoSuchUpload")
    same(announce(f"/{it.bucket}?tagging", 8 * MIB + 1), "MaxMessageLengthExceeded")
    connection = it.begin("PUT", f"/{it.bucket}/a", {"transfer-encoding": "chunked"}, Signer(it.key))
    connection.sendall(b"1\r\na\r\n0\r\n\r\n")
    same(read_answer(connection).code, "MissingContentLength")


def unsigned_chunks(it: Setting) -> None:
    data = os.urandom(20 * MIB)

    def put(key: str, trailer: str, size: int = len(data)) -> str:
        headers = {
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-decoded-content-length": str(size),
            "x-amz-trailer": "x-amz-checksum-crc32",
            "content-encoding": "gzip,aws-chunked",
        }
        body = f"{len(data):x}\r\n".encode() + data + f"\r\n{trailer}".encode()
        return it.signed("PUT", f"/{it.bucket}/{key}", body, headers).code

    right = f"0\r\nx-amz-checksum-crc32:{crc32(data)}\r\n\r\n"
    same(put("wrong", f"0\r\nx-amz-checksum-crc32:{crc32(b'')}\r\n\r\n"), "BadDigest")
    same([put("no-trailer", "0\r\n\r\n"), put("no-end", "")], ["IncompleteBody"] * 2)
    same([put("short", right, len(data) + 1), put("long", right, len(data) - 1)], ["IncompleteBody"] * 2)
    same(put("right", right), "200")
    same(it.keys(), ["right"])
    stored = it.s3.get_object(**it.at("right"), ChecksumMode="ENABLED")
    same((stored["ContentEncoding"], stored["ChecksumCRC32"]), ("gzip", crc32(data)))
    assert stored["Body"].read() == data


def signed_chunks(it: Setting) -> None:
    def put(key: str, chunks: list[bytes], old: bytes = b"", new: bytes = b"") -> str:
        signer = Signer(it.key)
        headers = {
            "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
            "x-amz-decoded-content-length": str(sum(map(len, chunks))),
            "content-length": str(sum(len(Signer(it.key).chunk(chunk)) for chunk in chunks)),
        }
        connection = it.begin("PUT", f"/{it.bucket}/{key}", headers, signer)
        connection.sendall(b"".join(map(signer.chunk, chunks)).replace(old, new))
        return read_answer(connection).code

    chunks = [bytes(65536), b"the end", b""]
    same(put("changed", chunks, b"the end", b"the END"), "SignatureDoesNotMatch")
    same(put("no-end", chunks[:2]), "IncompleteBody")
    same(put("large", [bytes(17 * MIB), b""]), "InvalidRequest")
    same(put("right", chunks), "200")
    same(it.keys(), ["right"])
    same(it.get("right"), b"".join(chunks))


def signatures(it: Setting) -> None:
    target = f"/{it.bucket}/a"
    it.put("a")
    for skew, code in [(-1200, "RequestTimeTooSkewed"), (1200, "RequestTimeTooSkewed"), (600, "200")]:
        same(it.send("GET", target, b"", {}, Signer(it.key, skew_seconds=skew)).code, code)
        date = email.utils.formatdate(time.time() + skew, usegmt=True)
        signature = base64.b64encode(hmac.digest(it.key[1].encode(), f"GET\n\n\n{date}\n{target}".encode(), "sha1")).decode()
        same(it.unsigned("GET", target, b"", {"date": date, "authorization": f"AWS {it.key[0]}:{signature}"}).code, code)
    for region in ["eu-north-7", "auto", ""]:
        same((region, it.send("GET", target, b"", {}, Signer(it.key, region)).code), (region, "200"))
    assert b"<Region>us-east-1</Region>" in it.send("GET", target, b"", {}, Signer(it.key, "US")).body
    same(it.signed("GET", target, key=(it.key[0], "wrong")).code, "SignatureDoesNotMatch")
    same(it.signed("GET", target, key=("nobody", "wrong")).code, "InvalidAccessKeyId")
    other = {"x-amz-content-sha256": sha256(b"other")}
    same(it.signed("PUT", target, b"changed", other).code, "XAmzContentSHA256Mismatch")
    delete = b"<Delete><Object><Key>a</Key></Object></Delete>"
    same(it.signed("POST", f"/{it.bucket}?delete", delete, other).code, "XAmzContentSHA256Mismatch")
    same(it.signed("POST", f"/{it.bucket}?delete", delete, {"x-amz-checksum-crc32": crc32(b"")}).code, "BadDigest")
    same(it.signed("POST", f"/{it.bucket}?delete", delete[:-3]).code, "MalformedXML")
    same(it.get("a"), b"data")
    old = it.client(signature_version="s3")
    old.put_object(**it.at("b ü+"), Body=b"old")
    same(old.get_object(**it.at("b ü+"))["Body"].read(), b"old")


def presigned_urls(it: Setting) -> None:
    it.put("secret")
    for version in ["s3", "s3v4"]:
        sign = it.client(signature_version=version).generate_presigned_url
        put, get = sign("put_object", it.at("a ü+")), sign("get_object", it.at("a ü+") | {"ResponseContentType": "text/x"})
        same(it.unsigned("PUT", put, version.encode()).code, "200")
        answer = it.unsigned("GET", get)
        same((answer.body, answer.headers["content-type"]), (version.encode(), "text/x"))
        name = 'attachment; filename="Übersicht.pdf"'
        answer = it.unsigned("GET", sign("get_object", it.at("secret") | {"ResponseContentDisposition": name}))
        same(answer.headers.get("content-disposition", "").encode("latin-1").decode(), name)
        same(it.unsigned("DELETE", put).code, "SignatureDoesNotMatch")
        same(it.unsigned("PUT", put, b"", {"x-amz-copy-source": f"{it.bucket}/secret"}).status, 403)
        same(it.unsigned("PUT", f"{put}&x-amz-copy-source={it.bucket}/secret").status, 403)
        brief = sign("get_object", it.at("secret"), ExpiresIn=1)
        time.sleep(2.1)
        same(it.unsigned("GET", brief).code, "AccessDenied")
    with_metadata = it.client(signature_version="s3").generate_presigned_url(
        "put_object", it.at("b") | {"Metadata": {"by": "url"}}
    )
    same(it.unsigned("PUT", with_metadata).code, "200")
    same(it.s3.head_object(**it.at("b"))["Metadata"], {"by": "url"})


def lifetime_of_a_url(it: Setting) -> None:
    it.put("a")
    for seconds, code in [(604_800, "200"), (604_801, "AuthorizationQueryParametersError")]:
        same(it.unsigned("GET", Signer(it.key).presign("GET", it.host, f"/{it.bucket}/a", {}, seconds)).code, code)


def forms(it: Setting) -> None:
    for version in ["s3", "s3v4"]:
        sign = it.client(signature_version=version).generate_presigned_post
        conditions = [["content-length-range", 1, 20_000], {"Content-Type": "image/jpeg"}]
        fields = sign(it.bucket, version + "/${filename}", {"Content-Type": "image/jpeg"}, conditions)["fields"]
        same(it.post_form(fields, bytes(20_001)).code, "EntityTooLarge")
        same(it.post_form(fields | {"key": "elsewhere"}, b"x").status // 100, 4)
        same(it.post_form(fields, bytes(20_000)).code, "204")
        same(it.s3.head_object(**it.at(f"{version}/photo.jpg"))["ContentType"], "image/jpeg")
        public = sign(it.bucket, "public", {"acl": "public-read"}, [{"acl": "public-read"}])["fields"]
        same(it.post_form(public, b"x").code, "AccessControlListNotSupported")
    same([(entry["Key"], entry["Size"]) for entry in it.listed()], [("s3/photo.jpg", 20_000), ("s3v4/photo.jpg", 20_000)])


def a_form_signs_no_other_request(it: Setting) -> None:
    it.put("a")
    fields = it.s3.generate_presigned_post(it.bucket, "only/this")["fields"]
    for target in ["/a?uploads", "/a?uploadId=1", "?delete", "?transaction"]:
        it.post_form(fields, b"<Delete><Object><Key>a</Key></Object></Delete>", target)
    same(it.s3.list_multipart_uploads(Bucket=it.bucket).get("Uploads", []), [])
    same({entry["Key"] for entry in it.listed()} - {"only/this"}, {"a"})


def virtual_hosts(it: Setting) -> None:
    host = {"host": f"{it.bucket}.localhost:9000"}
    same(it.signed("PUT", "/a/b", b"hosted", host).code, "200")
    assert b"<Key>a/b</Key>" in it.signed("GET", "/?list-type=2", b"", host).body
    for name in ["localhost:9000", "s3.example.org"]:
        same(it.signed("GET", f"/{it.bucket}/a/b", b"", {"host": name}).body, b"hosted")


def unsupported_features(it: Setting) -> None:
    it.put("a")
    options: list[dict[str, Any]] = [
        {"ServerSideEncryption": "aws:kms"},
        {"WriteOffsetBytes": 4},
        {"WebsiteRedirectLocation": "/b"},
        {"IfNoneMatch": "0123"},
    ]
    for option in options:
        with refused("NotImplemented"):
            it.s3.put_object(**it.at("a"), Body=b"other", **option)
    with refused("NotImplemented"):
        it.s3.delete_object(**it.at("a"), IfMatchSize=5)
    for method, target in [("POST", "/a?restore"), ("DELETE", "/a?annotation"), ("PUT", "?website"), ("DELETE", "?unheard")]:
        same(it.signed(method, f"/{it.bucket}{target}").code, "NotImplemented")
    same(it.get("a"), b"data")


CHECKS: list[Check] = [
    silent_body,
    truncated_bodies,
    answers_before_the_body,
    unsigned_chunks,
    signed_chunks,
    signatures,
    presigned_urls,
    lifetime_of_a_url,
    forms,
    a_form_signs_no_other_request,
    virtual_hosts,
    unsupported_features,
]
