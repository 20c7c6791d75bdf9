"""Renames and transactions."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from .setting import MIB, Check, Setting, refused, same


def renames(it: Setting) -> None:
    data = os.urandom(MIB)
    etag = it.put("a ü+", data, Metadata={"m": "1"})["ETag"]
    it.put("taken")
    for condition in [{"DestinationIfNoneMatch": "*"}, {"DestinationIfMatch": etag}, {"SourceIfMatch": "0"}]:
        with refused("PreconditionFailed"):
            it.s3.rename_object(**it.at("taken"), RenameSource=quote("a ü+"), **condition)
    it.s3.rename_object(**it.at("b"), RenameSource=quote(f"/{it.bucket}/a ü+"), SourceIfMatch=etag, DestinationIfNoneMatch="*")
    it.s3.rename_object(**it.at("taken"), RenameSource="b")
    moved = it.s3.get_object(**it.at("taken"))
    same((it.keys(), moved["ETag"], moved["Metadata"]), (["taken"], etag, {"m": "1"}))
    assert moved["Body"].read() == data
    with refused("NoSuchKey"):
        it.s3.rename_object(**it.at("c"), RenameSource="b")


def renames_of_folders(it: Setting) -> None:
    for key in ["old/a", "old/b/c", "older", "taken/d"]:
        it.put(key)
    with refused("PreconditionFailed"):
        it.s3.rename_object(**it.at("taken/"), RenameSource="old/", DestinationIfNoneMatch="*")
    with refused("InvalidRequest"):
        it.s3.rename_object(**it.at("old/inner/"), RenameSource="old/")
    answer = it.s3.rename_object(**it.at("new/"), RenameSource="old/", DestinationIfNoneMatch="*")
    same(answer["ResponseMetadata"]["HTTPHeaders"]["x-quorate-renamed"], "2")
    it.s3.rename_object(**it.at("taken/"), RenameSource="new/")
    same(it.keys(), ["older", "taken/a", "taken/b/c", "taken/d"])


def transactions(it: Setting) -> None:
    etag = it.put("index", b"old")["ETag"]
    it.put("staged/a", bytes(MIB))
    it.put("lock")
    changes = [
        {"op": "copy", "key": "backup", "source": "index", "if_none_match": "*"},
        {"op": "put", "key": "index", "data": "bmV3", "content_type": "text/x", "metadata": {"m": "1"}, "if_match": etag},
        {"op": "rename", "key": "live/", "source": "staged/"},
        {"op": "delete", "key": "lock"},
    ]
    before = it.listed()
    same(it.transaction(*changes, {"op": "check", "key": "index", "if_none_match": "*"}).code, "PreconditionFailed")
    same(it.transaction(*changes, {"op": "delete", "key": "a", "if_mach": "*"}).code, "InvalidArgument")
    same(it.listed(), before)
    results = json.loads(it.transaction(*changes).body)
    index = it.s3.head_object(**it.at("index"))
    same(results, [{"etag": etag.strip('"')}, {"etag": index["ETag"].strip('"')}, {"renamed": 1}, {}])
    same((it.keys(), it.get("backup"), it.get("index")), (["backup", "index", "live/a"], b"old", b"new"))
    same((index["ContentType"], index["Metadata"]), ("text/x", {"m": "1"}))


def a_copy_in_a_transaction_is_not_stale(it: Setting) -> None:
    """Each transaction keeps what it replaces. If two read the same source, a value is lost."""

    def replace(number: int) -> bool:
        keep = {"op": "copy", "key": f"kept/{number}", "source": "value"}
        code = it.transaction(keep, {"op": "put", "key": "value", "data": f"{number:04}"}).code
        assert code in ["200", "SlowDown"], code
        return code == "200"

    it.put("value")
    with ThreadPoolExecutor(3) as pool:
        done = sum(pool.map(replace, range(30)))
    same(len({entry["ETag"] for entry in it.listed()}), done + 1)


CHECKS: list[Check] = [renames, renames_of_folders, transactions, a_copy_in_a_transaction_is_not_stale]
