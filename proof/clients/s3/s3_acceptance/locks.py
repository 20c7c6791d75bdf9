"""Object lock, the answers of deletes, and repeated renames."""

import time
from datetime import datetime, timedelta, timezone
from typing import Any

from .setting import Check, Setting, refused, same


def after(**span: float) -> datetime:
    """In a zone other than UTC, and in whole seconds."""
    return datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0) + timedelta(**span)


def configure(it: Setting, **default: Any) -> dict[str, Any]:
    configuration = {"ObjectLockEnabled": "Enabled", **({"Rule": {"DefaultRetention": default}} if default else {})}
    it.s3.put_object_lock_configuration(Bucket=it.bucket, ObjectLockConfiguration=configuration)
    return configuration


def delete_all(it: Setting, **more: Any) -> list[tuple[str, str]]:
    """Returns the keys and codes of the versions that were not deleted."""
    versions = it.s3.list_object_versions(Bucket=it.bucket)["Versions"]
    named = [{"Key": entry["Key"], "VersionId": entry["VersionId"]} for entry in versions]
    answer = it.s3.delete_objects(Bucket=it.bucket, Delete={"Objects": named}, **more)
    return [(error["Key"], error["Code"]) for error in answer.get("Errors", [])]


def lock_configurations(it: Setting) -> None:
    it.put("k")
    with refused("ObjectLockConfigurationNotFoundError"):
        it.s3.get_object_lock_configuration(Bucket=it.bucket)
    with refused("InvalidRequest"):
        it.put("k", ObjectLockLegalHoldStatus="ON")
    with refused("InvalidRequest"):
        it.s3.get_object_retention(**it.at("k"))
    with refused("InvalidRequest"):
        it.s3.put_object_legal_hold(**it.at("k"), LegalHold={"Status": "ON"})
    with refused("InvalidBucketState"):
        configure(it)
    it.remove_bucket(it.bucket)
    it.s3.create_bucket(Bucket=it.bucket, ObjectLockEnabledForBucket=True)
    same(it.s3.get_bucket_versioning(Bucket=it.bucket)["Status"], "Enabled")
    with refused("InvalidBucketState"):
        it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": "Suspended"})
    defaults: list[Any] = [{"Mode": "COMPLIANCE", "Years": 100}, {"Mode": "GOVERNANCE", "Days": 365}, {}]
    for default in defaults:
        same(configure(it, **default), it.s3.get_object_lock_configuration(Bucket=it.bucket)["ObjectLockConfiguration"])
    for period in [{"Days": 0}, {"Years": -1}, {"Years": 101}, {"Days": 1, "Years": 1}, {}]:
        with refused("InvalidArgument" if len(period) == 1 else "MalformedXML"):
            configure(it, Mode="GOVERNANCE", **period)
    mistakes: list[Any] = [
        {"ObjectLockMode": "GOVERNANCE"},
        {"ObjectLockRetainUntilDate": after(days=1)},
        {"ObjectLockMode": "governance", "ObjectLockRetainUntilDate": after(days=1)},
        {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": after(days=-1)},
        {"ObjectLockLegalHoldStatus": "on"},
    ]
    for mistake in mistakes:
        with refused("InvalidArgument"):
            it.put("k", **mistake)
    same(it.signed("PUT", f"/{it.bucket}/k", b"", {"x-amz-object-lock-event-hold": "ON"}).code, "NotImplemented")
    same(it.signed("PUT", f"/{it.bucket}/k?retention", b"<Retention><EventHold>ON</EventHold></Retention>").code, "NotImplemented")


def a_repeated_creation_adds_the_lock(it: Setting) -> None:
    """An interrupted creation leaves an empty bucket, with or without versioning."""
    it.enable_versioning()
    marker = it.s3.delete_object(**it.at("k"))["VersionId"]
    with refused("BucketAlreadyOwnedByYou"):
        it.s3.create_bucket(Bucket=it.bucket, ObjectLockEnabledForBucket=True)
    it.s3.delete_object(**it.at("k"), VersionId=marker)
    for name in [it.bucket, it.create_bucket(f"{it.bucket}-2")]:
        it.s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
        same(it.s3.get_object_lock_configuration(Bucket=name)["ObjectLockConfiguration"], {"ObjectLockEnabled": "Enabled"})


def governance_and_legal_holds(it: Setting) -> None:
    it.put("k")
    it.enable_versioning()
    configure(it)
    version = it.at("k") | {"VersionId": "null"}
    for read in [it.s3.get_object_retention, it.s3.get_object_legal_hold]:
        with refused("NoSuchObjectLockConfiguration"):
            read(**version)
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": after(days=2)}
    it.s3.put_object_retention(**it.at("k"), Retention=retention)
    it.s3.delete_object(**it.at("k"))
    with refused("MethodNotAllowed"):
        it.s3.put_object_retention(**it.at("k"), Retention=retention)
    same(it.s3.get_object_retention(**version)["Retention"], retention)
    writer = it.client(it.create_key("--write", it.bucket))
    for s3, bypass in [(it.s3, False), (writer, True)]:
        with refused("AccessDenied"):
            s3.delete_object(**version, BypassGovernanceRetention=bypass)
        for other in [{}, retention | {"RetainUntilDate": after(days=1)}, retention | {"Mode": "COMPLIANCE"}]:
            with refused("AccessDenied"):
                s3.put_object_retention(**version, Retention=other, BypassGovernanceRetention=bypass)
    it.s3.put_object_retention(**version, Retention=retention | {"RetainUntilDate": after(days=3)})
    it.s3.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    same(delete_all(it, BypassGovernanceRetention=True), [("k", "AccessDenied")])
    it.s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    same(it.s3.get_object_legal_hold(**version)["LegalHold"], {"Status": "OFF"})
    it.s3.put_object_retention(**version, Retention={}, BypassGovernanceRetention=True)
    same(delete_all(it), [])


def every_write_gets_its_retention(it: Setting) -> None:
    it.enable_versioning()
    configure(it, Mode="GOVERNANCE", Days=2)
    own = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": after(days=1), "ObjectLockLegalHoldStatus": "OFF"}
    cases: list[tuple[str, Any]] = [("own", own), ("default", {})]
    for folder, lock in cases:
        it.put(f"{folder}/put", **lock)
        it.s3.copy_object(**it.at(f"{folder}/copy"), CopySource=it.at("own/put"), **lock)
        upload = it.at(f"{folder}/parts")
        upload["UploadId"] = it.s3.create_multipart_upload(**upload, **lock)["UploadId"]
        part = {"PartNumber": 1, "ETag": it.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        it.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    for key in it.keys("own/"):
        head = it.s3.head_object(**it.at(key))
        same({name: head[name] for name in own}, own)
    same(it.transaction({"op": "put", "key": "a", "data": ""}, {"op": "copy", "key": "b", "source": "own/put"}).code, "200")
    it.s3.rename_object(**it.at("moved/"), RenameSource="own/")
    for key in it.keys(prefix=""):
        head = it.s3.head_object(**it.at(key))
        same(head["ObjectLockRetainUntilDate"].replace(microsecond=0) - head["LastModified"], timedelta(days=2))
        assert "ObjectLockLegalHoldStatus" not in head, key
    same([code for _, code in delete_all(it)], ["AccessDenied"] * 11)
    same(delete_all(it, BypassGovernanceRetention=True), [])


def compliance_ends_at_its_date(it: Setting) -> None:
    it.enable_versioning()
    configure(it)
    until = after(seconds=10)
    it.put("k", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    while delete_all(it, BypassGovernanceRetention=True):
        assert after(seconds=-60) < until, "it stays locked"
        time.sleep(0.5)
    assert after() >= until, "it was deleted early"


def answers_of_deletes(it: Setting) -> None:
    assert "VersionId" not in it.s3.delete_object(**it.at("missing"), VersionId="null")
    it.enable_versioning()
    named = [{"Key": "a"}, {"Key": "b", "VersionId": "wrong"}, {"Key": "a"}, {"Key": "k" * 1025}]
    answer = it.s3.delete_objects(Bucket=it.bucket, Delete={"Objects": named})
    same([error["Code"] for error in answer["Errors"]], ["NoSuchVersion", "KeyTooLongError"])
    (marker,) = it.s3.list_object_versions(Bucket=it.bucket)["DeleteMarkers"]
    same(answer["Deleted"], [{"Key": "a", "DeleteMarker": True, "DeleteMarkerVersionId": marker["VersionId"]}])


def a_repeated_rename_moves_nothing(it: Setting) -> None:
    for data in [b"first", b"second"]:
        it.put("a", data)
        it.s3.rename_object(**it.at("b"), RenameSource="a", ClientToken="token")
    same((it.get("a"), it.get("b")), (b"second", b"first"))
    with refused("IdempotencyParameterMismatch"):
        it.s3.rename_object(**it.at("c"), RenameSource="a", ClientToken="token")
    with refused("InvalidArgument"):
        it.s3.rename_object(**it.at("c"), RenameSource="a", ClientToken="t" * 65)
    # This key has its own tokens. Its right to rename depends on the source, which the first attempt removes.
    it.set_policy(("Deny", "PutObjectTagging", "/*"))
    writer = it.client(it.create_key("--write", it.bucket))
    for _ in range(2):
        writer.rename_object(**it.at("c"), RenameSource="a", ClientToken="token")
    same(it.keys(), ["b", "c"])


def a_rename_stays_in_its_bucket(it: Setting) -> None:
    it.put("other/x")
    with refused("InvalidArgument"):
        it.s3.rename_object(**it.at("y"), RenameSource="/other/x")
    it.s3.rename_object(**it.at("y"), RenameSource="other/x")


def a_recreated_bucket_has_new_ids(it: Setting) -> None:
    ids = set()
    for _ in range(3):
        it.remove_bucket(it.bucket)
        it.s3.create_bucket(Bucket=it.bucket)
        it.enable_versioning()
        ids |= {it.put("k")["VersionId"], it.s3.create_multipart_upload(**it.at("k"))["UploadId"]}
    same(len(ids), 6)


CHECKS: list[Check] = [
    compliance_ends_at_its_date,
    lock_configurations,
    a_repeated_creation_adds_the_lock,
    governance_and_legal_holds,
    every_write_gets_its_retention,
    answers_of_deletes,
    a_repeated_rename_moves_nothing,
    a_rename_stays_in_its_bucket,
    a_recreated_bucket_has_new_ids,
]
