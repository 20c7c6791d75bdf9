"""Buckets, their listings and their settings."""

from typing import Any

from .setting import Check, Setting, refused, same


def life_of_a_bucket(it: Setting) -> None:
    name, other = f"{it.bucket}.second", it.client(member=1)
    it.s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": "eu-north-7"})
    other.create_bucket(Bucket=name)
    pages = other.get_paginator("list_buckets").paginate(Prefix=it.bucket, PaginationConfig={"PageSize": 1})
    same([[entry["Name"] for entry in page["Buckets"]] for page in pages], [[it.bucket], [name]])
    same(other.get_bucket_location(Bucket=name)["LocationConstraint"], "eu-north-7")
    same([grant["Permission"] for grant in other.get_bucket_acl(Bucket=name)["Grants"]], ["FULL_CONTROL"])
    other.put_object(Bucket=name, Key="a")
    with refused("BucketNotEmpty"):
        it.s3.delete_bucket(Bucket=name)
    other.delete_object(Bucket=name, Key="a")
    it.s3.delete_bucket(Bucket=name)
    with refused("404"):
        other.head_bucket(Bucket=name)
    with refused("NoSuchBucket"):
        other.put_object(Bucket=name, Key="a")
    for bad in ["ab", "Capital", "under_score", "192.0.2.1", "a" * 64]:
        same(it.signed("PUT", f"/{bad}").code, "InvalidBucketName")


def listings(it: Setting) -> None:
    def names(page: Any) -> list[str]:
        return sorted(
            [entry["Key"] for entry in page.get("Contents", [])] + [entry["Prefix"] for entry in page.get("CommonPrefixes", [])]
        )

    keys = ["a", "b/1", "b/2", "b/c/3", "c +", "d/", "e"]
    for key in keys:
        it.put(key)
    for listing in ["list_objects", "list_objects_v2"]:
        pages = it.s3.get_paginator(listing).paginate(Bucket=it.bucket, Delimiter="/", PaginationConfig={"PageSize": 2})
        same(list(map(names, pages)), [["a", "b/"], ["c +", "d/"], ["e"]])
    same(names(it.s3.list_objects_v2(Bucket=it.bucket, Prefix="b/", Delimiter="/", StartAfter="b/1")), ["b/2", "b/c/"])
    none = it.s3.list_objects_v2(Bucket=it.bucket, MaxKeys=0)
    same((none["KeyCount"], none["IsTruncated"]), (0, False))
    token = it.s3.list_objects_v2(Bucket=it.bucket, MaxKeys=1)["NextContinuationToken"]
    it.put("b/0")
    it.s3.delete_object(**it.at("e"))
    # The second page shows the moment of the first, also at another member.
    same(names(it.client(member=1).list_objects_v2(Bucket=it.bucket, ContinuationToken=token)), keys[1:])
    for name, value in [("ContinuationToken", "b/1"), ("MaxKeys", -1), ("EncodingType", "hex")]:
        with refused("InvalidArgument"):
            it.s3.list_objects_v2(Bucket=it.bucket, **{name: value})


def uploads_in_progress(it: Setting) -> None:
    def listed() -> list[tuple[str, str]]:
        pages = it.s3.get_paginator("list_multipart_uploads").paginate(Bucket=it.bucket, PaginationConfig={"PageSize": 1})
        return [(entry["Key"], entry["UploadId"]) for page in pages for entry in page.get("Uploads", [])]

    begun = [(key, it.s3.create_multipart_upload(**it.at(key))["UploadId"]) for key in ["a", "a", "b"]]
    same((listed(), it.keys()), (begun, []))
    it.s3.abort_multipart_upload(**it.at("a"), UploadId=begun[0][1])
    same(listed(), begun[1:])
    for id in [begun[0][1], begun[2][1], "unheard"]:
        with refused("NoSuchUpload"):
            it.s3.abort_multipart_upload(**it.at("a"), UploadId=id)


def versions(it: Setting) -> None:
    def listed() -> list[tuple[str, bool]]:
        pages = it.s3.get_paginator("list_object_versions").paginate(Bucket=it.bucket, PaginationConfig={"PageSize": 1})
        return [
            (entry["VersionId"], entry["IsLatest"])
            for page in pages
            for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])
        ]

    assert "Status" not in it.s3.get_bucket_versioning(Bucket=it.bucket) and "VersionId" not in it.put("a", b"zero")
    it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": "Enabled"})
    same(it.s3.get_bucket_versioning(Bucket=it.bucket)["Status"], "Enabled")
    one, two = it.put("a", b"one")["VersionId"], it.put("a", b"two")["VersionId"]
    marker = it.s3.delete_object(**it.at("a"))["VersionId"]
    same((listed(), it.keys()), ([(marker, True), (two, False), (one, False), ("null", False)], []))
    same([it.get("a", VersionId=id) for id in ["null", one]], [b"zero", b"one"])
    gone = it.signed("GET", f"/{it.bucket}/a")
    same((gone.code, gone.headers["x-amz-delete-marker"]), ("NoSuchKey", "true"))
    for id, code in [(marker, "MethodNotAllowed"), ("f" * 16, "NoSuchVersion"), ("unheard", "InvalidArgument")]:
        with refused(code):
            it.get("a", VersionId=id)
    assert it.s3.delete_object(**it.at("a"), VersionId=marker)["DeleteMarker"]
    same(it.get("a"), b"two")
    restored = it.s3.copy_object(**it.at("a"), CopySource=it.at("a") | {"VersionId": one})
    same((restored["CopySourceVersionId"], it.get("a")), (one, b"one"))
    it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": "Suspended"})
    it.put("a", b"new")
    same(listed(), [("null", True), (restored["VersionId"], False), (two, False), (one, False)])


def settings(it: Setting) -> None:
    bucket, tags = {"Bucket": it.bucket}, [{"Key": "team", "Value": "<ü>"}]
    it.s3.put_bucket_tagging(**bucket, Tagging={"TagSet": tags})
    same(it.s3.get_bucket_tagging(**bucket)["TagSet"], tags)
    it.s3.delete_bucket_tagging(**bucket)
    with refused("NoSuchTagSet"):
        it.s3.get_bucket_tagging(**bucket)
    rules: list[dict[str, Any]] = [
        {"ID": "logs", "Status": "Enabled", "Filter": {"And": {"Prefix": "logs/", "Tags": tags}}, "Expiration": {"Days": 30}},
        {"ID": "old", "Status": "Disabled", "Filter": {"Prefix": ""}, "NoncurrentVersionExpiration": {"NoncurrentDays": 7}},
        {
            "ID": "parts",
            "Status": "Enabled",
            "Filter": {"Prefix": "a"},
            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1},
        },
    ]
    it.s3.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": rules})
    with refused("NotImplemented"):
        moving = rules[0] | {"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}
        it.s3.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": [moving]})
    same(it.s3.get_bucket_lifecycle_configuration(**bucket)["Rules"], rules)
    it.s3.delete_bucket_lifecycle(**bucket)
    with refused("NoSuchLifecycleConfiguration"):
        it.s3.get_bucket_lifecycle_configuration(**bucket)


def cross_origin(it: Setting) -> None:
    target, origin = f"/{it.bucket}/a", "https://app.example.org"
    preflight = {"origin": origin, "access-control-request-method": "GET"}
    same(it.unsigned("OPTIONS", target, b"", preflight).status, 403)
    rules = [{"AllowedOrigins": ["https://*.example.org"], "AllowedMethods": ["GET"], "ExposeHeaders": ["ETag"]}]
    it.s3.put_bucket_cors(Bucket=it.bucket, CORSConfiguration={"CORSRules": rules})
    same(it.s3.get_bucket_cors(Bucket=it.bucket)["CORSRules"], rules)
    for method, status in [("OPTIONS", 200), ("GET", 403)]:
        answer = it.unsigned(method, target, b"", preflight)
        same((answer.status, answer.headers["access-control-allow-origin"]), (status, origin))
    same(it.unsigned("OPTIONS", target, b"", preflight | {"origin": "https://example.com"}).status, 403)
    it.s3.delete_bucket_cors(Bucket=it.bucket)
    same(it.unsigned("OPTIONS", target, b"", preflight).status, 403)


def locations_come_back(it: Setting) -> None:
    other = it.client(member=1)
    cases = [("us-east-1", None, "us-east-1"), ("US", None, "us-east-1"), ("EU", "EU", "eu-west-1"), ("home", "home", "home")]
    for number, (written, location, region) in enumerate(cases):
        name = f"{it.bucket}-{number}"
        it.s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": written})
        it.undo.callback(it.remove_bucket, name)
        same(other.get_bucket_location(Bucket=name)["LocationConstraint"], location)
        same(other.head_bucket(Bucket=name)["BucketRegion"], region)
        answers = [it.signed("GET", f"/{name}"), it.unsigned("HEAD", f"/{name}"), it.signed("GET", f"/{name}?max-keys=-1")]
        same([answer.headers.get("x-amz-bucket-region") for answer in answers], [region, region, None])


def mfa_delete_comes_back(it: Setting) -> None:
    for more, expected in [({}, None), ({"MFADelete": "Disabled"}, "Disabled"), ({}, "Disabled")]:
        it.s3.put_bucket_versioning(Bucket=it.bucket, VersioningConfiguration={"Status": "Enabled", **more})
        same(it.s3.get_bucket_versioning(Bucket=it.bucket).get("MFADelete"), expected)


CHECKS: list[Check] = [
    life_of_a_bucket,
    listings,
    uploads_in_progress,
    versions,
    settings,
    cross_origin,
    locations_come_back,
    mfa_delete_comes_back,
]
