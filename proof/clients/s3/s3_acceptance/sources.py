"""How the source of a copy or a rename is named."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import ClientError

from .setting import Check, Key, Setting, Signer, same


def copy(it: Setting, source: str, key: Key | None = None) -> bytes | str:
    """Returns the bytes of the copy, or the code of the error."""
    answer = it.signed("PUT", f"/{it.bucket}/copy", b"", {"x-amz-copy-source": f"{it.bucket}/{source}"}, key)
    return it.get("copy") if answer.code == "200" else answer.code


def plus_in_a_copy(it: Setting) -> None:
    for key in ["a b", "a+b", "c+d"]:
        it.put(key, key.encode())
    same([copy(it, source) for source in ["a+b", "a%2Bb", "a%20b", "a+b?versionId=null"]], [b"a b", b"a+b", b"a b", b"a b"])
    same([copy(it, source) for source in ["c+d", "c%20d", "e+f"]], ["NoSuchKey"] * 3)
    upload = it.s3.create_multipart_upload(**it.at("parts"))["UploadId"]
    part = it.signed("PUT", f"/{it.bucket}/parts?partNumber=1&uploadId={upload}", b"", {"x-amz-copy-source": f"{it.bucket}/a+b"})
    assert it.s3.head_object(**it.at("a b"))["ETag"].encode() in part.body
    writer = it.create_key("--write", it.bucket)
    it.set_policy(("Deny", "GetObject", "/a b"), ("Deny", "GetObject", "/c d"))
    same([copy(it, source, writer) for source in ["a+b", "c+d"]], ["AccessDenied"] * 2)
    it.set_policy(("Deny", "GetObject", "/a+b"), ("Deny", "GetObject", "/c+d"))
    same([copy(it, source, writer) for source in ["a+b", "c%2Bd"]], [b"a b", "AccessDenied"])


def plus_in_a_rename(it: Setting) -> None:
    for key in ["a b", "a+b", "c d/x", "c+d/x"]:
        it.put(key, key.encode())

    def rename(source: str, key: str) -> str:
        return it.signed("PUT", f"/{it.bucket}/{key}?renameObject", b"", {"x-amz-rename-source": source}).code

    same({rename("a+b", "1"), rename("c+d/", "3/")}, {"InvalidArgument"})
    same([rename("a%20b", "1"), rename("a+b", "2")], ["200", "InvalidArgument"])
    same({rename("a%2Bb", "2"), rename("c%2Bd/", "4/"), rename("c+d/", "3/")}, {"200"})
    same([it.get(key) for key in ["1", "2", "3/x", "4/x"]], [b"a b", b"a+b", b"c d/x", b"c+d/x"])


def presigned_copies(it: Setting) -> None:
    etag = it.put("a", b"source")["ETag"]
    it.put("b")
    source, path = {"x-amz-copy-source": f"{it.bucket}/a"}, f"/{it.bucket}/b"
    same(it.unsigned("PUT", Signer(it.key).presign("PUT", it.host, path, source)).code, "200")
    same(it.get("b"), b"source")
    upload = it.s3.create_multipart_upload(**it.at("b"))["UploadId"]
    part = source | {"partNumber": "1", "uploadId": upload}
    assert etag.encode() in it.unsigned("PUT", Signer(it.key).presign("PUT", it.host, path, part)).body


def a_copy_in_place_brings_nothing_back(it: Setting) -> None:
    ways = [(it.at("a"), {}), (it.at("a"), {"IfMatch": "*"}), (it.at("a") | {"VersionId": "null"}, {})]

    def touch(way: int) -> None:
        with contextlib.suppress(ClientError):
            it.s3.copy_object(**it.at("a"), CopySource=ways[way][0], MetadataDirective="REPLACE", **ways[way][1])

    it.put("a")
    with ThreadPoolExecutor(len(ways)) as pool:
        for number in range(30):
            copies = pool.map(touch, range(len(ways)))
            it.put("a", b"%d" % number)
            list(copies)
            same(it.get("a"), b"%d" % number)


CHECKS: list[Check] = [plus_in_a_copy, plus_in_a_rename, presigned_copies, a_copy_in_place_brings_nothing_back]
