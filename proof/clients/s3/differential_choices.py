"""What differential.py draws from: operations, valid parameters, and flaws."""

import base64
import hashlib
import json
import zlib
from typing import Any

from proof.clients.s3.differential_wire import Parameters, md5

KEYS = ["a", "b c", "b+c&d", "d/1", "d/2", "d/e/é", "f/%41"]
PAST, FUTURE = "2001-01-01T00:00:00Z", "2090-01-01T00:00:00Z"
OTHER_ETAG = f'"{"0" * 32}"'
MIN_PART_BYTES = 5 << 20
ORIGIN = "https://example.org"

# Each operation is drawn with the weight under which it stands.
WEIGHTS = {name: weight for weight, names in {
    16: "PutObject GetObject UploadPart",
    8: "HeadObject CopyObject DeleteObject PostObject CompleteMultipartUpload",
    4: """ListObjects ListObjectsV2 ListObjectVersions CreateMultipartUpload UploadPartCopy ListParts DeleteObjects
        GetObjectAttributes PutObjectTagging GetObjectTagging PutObjectRetention GetObjectRetention""",
    2: """PutObjectLegalHold GetObjectLegalHold PutBucketPolicy PutBucketTagging PutBucketLifecycleConfiguration
        PutBucketEncryption PutObjectLockConfiguration ListMultipartUploads AbortMultipartUpload""",
    1: """ListBuckets CreateBucket DeleteBucket HeadBucket GetBucketLocation PutBucketVersioning GetBucketVersioning
        GetBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus GetBucketTagging DeleteBucketTagging DeleteObjectTagging
        GetBucketLifecycleConfiguration DeleteBucketLifecycle GetBucketEncryption DeleteBucketEncryption
        GetObjectLockConfiguration GetBucketAcl PutBucketAcl GetObjectAcl PutObjectAcl""",
    0.4: """GetBucketAccelerateConfiguration GetBucketLogging GetBucketNotificationConfiguration GetBucketRequestPayment
        GetBucketWebsite GetBucketReplication GetPublicAccessBlock""",
}.items() for name in names.split()}

# These settings cannot be made, so the right answer is that there is none.
NEVER_SET = {"GetBucketWebsite", "GetBucketReplication", "GetPublicAccessBlock"}

# MinIO lacks these operations. They come last in a bucket, since the servers' states differ afterwards.
ENDINGS = [
    ["PutBucketCors", "GetBucketCors", "Preflight", "DeleteBucketCors", "GetBucketCors"],
    ["PutBucketOwnershipControls", "GetBucketOwnershipControls", "DeleteBucketOwnershipControls"],
    ["RenameObject"],
    ["Transaction"],
]
OPERATIONS = {*WEIGHTS, *(name for ending in ENDINGS for name in ending)}


def customer_key(key: bytes = b"k" * 32, prefix: str = "") -> Parameters:
    values = {"Algorithm": "AES256", "Key": base64.b64encode(key).decode(), "KeyMD5": md5(key)}
    return {f"{prefix}SSECustomer{name}": value for name, value in values.items()}


def checksum(algorithm: str | None, body: bytes) -> Parameters:
    if not algorithm:
        return {}
    digest = zlib.crc32(body).to_bytes(4) if algorithm == "CRC32" else hashlib.new(algorithm, body).digest()
    return {f"Checksum{algorithm}": base64.b64encode(digest).decode()}


def tags(*names: str) -> Parameters:
    return {"Tagging": {"TagSet": [{"Key": name, "Value": "v 1"} for name in names]}}


def lifecycle(*rules: Parameters) -> Parameters:
    usual = {"ID": "rule", "Status": "Enabled", "Filter": {"Prefix": "d/"}, "Expiration": {"Days": 30}}
    return {"LifecycleConfiguration": {"Rules": [usual | rule for rule in rules]}}


def default_retention(**retention: Any) -> Parameters:
    rule = {"Rule": {"DefaultRetention": retention}} if retention else {}
    return {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled"} | rule}


def default_encryption(algorithm: str) -> Parameters:
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}
    return {"ServerSideEncryptionConfiguration": {"Rules": [rule]}}


def policy(resource: str, action: str = "GetObject", **more: Any) -> Parameters:
    statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": [f"s3:{action}"]}
    statement |= {"Resource": [f"arn:aws:s3:::{resource}"]} | more
    return {"Policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]})}


# The valid parameters of operations that need no knowledge of the bucket.
CHOICES: dict[str, list[Parameters]] = {
    "PutBucketVersioning": [{"VersioningConfiguration": {"Status": it}} for it in ("Enabled", "Suspended")],
    "PutBucketTagging": [tags("t"), tags("t", "u/v")],
    "PutObjectTagging": [tags(), tags("t"), tags("t", "u/v")],
    "PutBucketLifecycleConfiguration": [
        lifecycle({}), lifecycle({"Status": "Disabled"}), lifecycle({"Filter": {"Tag": {"Key": "t", "Value": "v 1"}}}),
        lifecycle({"NoncurrentVersionExpiration": {"NoncurrentDays": 5}}, {"ID": "sooner", "Expiration": {"Days": 9}}),
        lifecycle({"Expiration": {"Date": FUTURE}}),
    ],
    "PutBucketEncryption": [default_encryption("AES256")],
    "PutObjectLockConfiguration": [
        default_retention(), default_retention(Mode="GOVERNANCE", Days=2), default_retention(Mode="COMPLIANCE", Days=1),
    ],
    "PutObjectRetention": [
        {"Retention": {"Mode": mode, "RetainUntilDate": f"{year}-01-01T00:00:00Z"}, "BypassGovernanceRetention": bypass}
        for mode in ("GOVERNANCE", "COMPLIANCE") for year in (2089, 2091) for bypass in (False, True)
    ],
    "PutObjectLegalHold": [{"LegalHold": {"Status": it}} for it in ("ON", "OFF")],
    "PutBucketAcl": [{"ACL": "private"}],
    "PutObjectAcl": [{"ACL": "private"}],
    "GetObjectAttributes": [
        {"ObjectAttributes": it, "MaxParts": 100}
        for it in (["ETag"], ["ObjectSize", "StorageClass"], ["Checksum", "ObjectParts"])
    ],
    "PutBucketCors": [{"CORSConfiguration": {"CORSRules": [{"AllowedOrigins": [ORIGIN], "AllowedMethods": ["PUT"]}]}}],
    "Preflight": [{"Headers": {"Origin": ORIGIN, "Access-Control-Request-Method": "PUT"}}],
    "PutBucketOwnershipControls": [{"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}}],
    "Transaction": [{"Steps": [{"op": "put", "key": "new", "data": "YQ=="}]}],
}

# For groups of operations, the names of flaws and the parameters that cause them.
FLAWS: dict[str, dict[str, Parameters]] = {
    "CreateBucket": {"short-name": {"Bucket": "ab"}, "odd-name": {"Bucket": "abc.-d"}, "address": {"Bucket": "127.0.0.1"}},
    "PutObject": {"wrong-checksum": checksum("CRC32", b"other"), "long-key": {"Key": "k/" * 512 + "k"}},
    "PutObject UploadPart": {"wrong-md5": {"ContentMD5": md5(b"other")}, "odd-md5": {"ContentMD5": "?"}},
    "PutObject CreateMultipartUpload": {
        "large-metadata": {"Metadata": {"m": "x" * 3000}}, "odd-class": {"StorageClass": "ODD"},
        "odd-cipher": {"ServerSideEncryption": "ODD"}, "short-customer-key": customer_key(b"short"),
        "two-ciphers": customer_key() | {"ServerSideEncryption": "AES256"}, "repeated-tag": {"Tagging": "t=1&t=2"},
        "past-retention": {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": PAST},
    },
    "GetObject HeadObject": {"other-customer-key": customer_key(b"o" * 32), "odd-version": {"VersionId": "?"}},
    "CopyObject": {"odd-directive": {"MetadataDirective": "ODD"}, "odd-source": {"CopySource": "nothing"}},
    "PostObject": {
        "expired": {"Expiration": PAST}, "unsigned-field": {"Unsigned": {"x-amz-meta-more": "1"}},
        "broken-condition": {"Conditions": [["starts-with", "$key", "other"]]},
        "too-small": {"Conditions": [["content-length-range", 500, 600]]},
        "too-large": {"Conditions": [["content-length-range", 0, 5]]},
    },
    "UploadPart UploadPartCopy": {"high-part": {"PartNumber": 10_001}},
    "UploadPart UploadPartCopy ListParts CompleteMultipartUpload AbortMultipartUpload": {"no-upload": {"UploadId": "none"}},
    "CompleteMultipartUpload": {"no-part": {"MultipartUpload": {"Parts": [{"PartNumber": 9, "ETag": OTHER_ETAG}]}}},
    "ListObjects ListObjectsV2 ListObjectVersions": {"negative": {"MaxKeys": -1}, "odd-encoding": {"EncodingType": "odd"}},
    "ListObjectsV2": {"odd-token": {"ContinuationToken": "?"}},
    "DeleteObjects": {"no-keys": {"Delete": {"Objects": []}}},
    "GetObjectAttributes": {"odd-attribute": {"ObjectAttributes": ["Odd"]}},
    "PutObjectTagging PutBucketTagging": {"repeated-tag": tags("t", "t"), "long-tag": tags("t" * 129)},
    "PutBucketVersioning": {"odd-status": {"VersioningConfiguration": {"Status": "Odd"}}},
    "PutBucketPolicy": {"no-json": {"Policy": "{"}, "other-bucket": policy("other/*")},
    "PutBucketLifecycleConfiguration": {"repeated-id": lifecycle({}, {}), "odd-status": lifecycle({"Status": "Odd"})},
    "PutBucketEncryption": {"odd-cipher": default_encryption("ODD")},
    "PutObjectLockConfiguration": {
        "odd-mode": default_retention(Mode="ODD", Days=1), "two-periods": default_retention(Mode="GOVERNANCE", Days=1, Years=1),
    },
    "PutObjectRetention": {
        "odd-mode": {"Retention": {"Mode": "ODD", "RetainUntilDate": FUTURE}},
        "past-retention": {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": PAST}},
    },
    "PutObjectLegalHold": {"odd-status": {"LegalHold": {"Status": "ODD"}}},
}
