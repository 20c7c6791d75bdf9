"""Where Quorate's answers may differ from those of MinIO 2025-01-20 in differential.py.

The tables differ in the evidence of what Amazon S3 does. None of it comes from a run of ours against Amazon.
LocalStack's tests, with the answers that they have recorded, are in tests/aws/services/s3 of localstack/localstack.
That repository and the issues are on GitHub.
"""

import dataclasses
import functools
import re

from proof.clients.s3.differential_choices import KEYS, OTHER_ETAG

ABSENT = "-"
PRESENT = "(?s:(?!-$).*)"
VERSION = "[0-9a-f]{16,}|null"
READ = "^(Get|Head)Object "
GONE = ".*#versioning-(enabled|suspended).*#(missing|marker)"
SUM = "(?i:crc32|sha1|sha256)"
CIPHER = "x-amz-server-side-encryption(-customer-(algorithm|key-md5))?"
STORED = "cache-control|expires|content-(type|disposition|encoding|language)|x-amz-meta-.*"

# The elements with which Quorate explains an error.
DETAILS = {
    "400 BadDigest": "(Calculated|Expected)Digest",
    "400 EntityToo(Large|Small)": "ProposedSize|(Min|Max)SizeAllowed|PartNumber|ETag",
    "400 InvalidArgument": "Argument(Name|Value)",
    "400 InvalidBucketName": "BucketName",
    "400 InvalidDigest": "Content-MD5",
    "400 InvalidPart": "UploadId|PartNumber|ETag",
    "400 InvalidStorageClass": "StorageClassRequested",
    "400 InvalidTag": "TagKey",
    "400 (KeyTooLongError|MetadataTooLarge)": "Size|MaxSizeAllowed",
    "403 InvalidAccessKeyId": "AWSAccessKeyId",
    "403 SignatureDoesNotMatch": "AWSAccessKeyId|SignatureProvided|(CanonicalRequest|StringToSign)(Bytes)?",
    "404 NoSuchKey": "Key",
    "404 NoSuchUpload": "UploadId",
    "405 MethodNotAllowed": "Method|ResourceType",
    "412 PreconditionFailed": "Condition",
    "416 InvalidPartNumber": "PartNumberRequested|ActualPartCount",
}


@dataclasses.dataclass(frozen=True)
class Difference:
    field: str
    ours: str
    theirs: str


@dataclasses.dataclass(frozen=True)
class Case:
    """Regular expressions. `request` is searched in a request's text, and `outcome` matches the start of Quorate's."""

    request: str
    field: str
    ours: str
    # OURS stands for Quorate's value.
    theirs: str
    outcome: str = ""
    # Whether the servers hold different data afterwards.
    diverges: bool = False

    def covers(self, request: str, outcome: str, found: Difference) -> bool:
        return bool(
            re.search(self.request, request) and re.match(self.outcome, outcome) and re.fullmatch(self.ours, found.ours)
            and re.fullmatch(self.theirs.replace("OURS", re.escape(found.ours)), found.theirs)
        )


def only_ours(request: str, field: str, value: str = PRESENT, outcome: str = "2") -> Case:
    return Case(request, field, value, ABSENT, outcome)


def only_theirs(request: str, field: str, value: str = PRESENT, outcome: str = "2") -> Case:
    return Case(request, field, ABSENT, value, outcome)


def answers(request: str, ours: str, theirs: str, diverges: bool = False) -> Case:
    return Case(request, "outcome", ours, theirs, diverges=diverges)


# Amazon's API Reference or User Guide says what Quorate does. Pages are named by the end of their addresses.
DOCUMENTED = {
    "API/RESTCommonResponseHeaders: these are not among the headers of every answer": [
        only_theirs("", "strict-transport-security|x-xss-protection|x-ratelimit-.*|x-minio-error-.*", outcome=""),
        only_theirs(f"^(?!{READ})", "accept-ranges|x-content-type-options", outcome=""),
        only_theirs(READ, "accept-ranges|x-content-type-options", outcome="[34]"),
    ],
    "API/RESTCommonResponseHeaders: an answer names the version, which is null while versioning is suspended": [
        # Contrary to the page, LocalStack's test_put_object_on_suspended_bucket records no version for a PUT.
        only_ours("^(?!PutObject |Complete).*#versioning-suspended", "x-amz-version-id", "null", ""),
        only_ours("#versioning-enabled.*#(null|marker)", "x-amz-version-id", "null", ""),
        Case("^Complete.*#versioning-changed", "x-amz-version-id", VERSION, ".*", "200", diverges=True),
    ],
    "API/RESTCommonResponseHeaders: Content-Type is that of the body": [
        Case("^Get(Bucket|Object)Acl ", "content-type", "application/xml", "text/plain.*"),
    ],
    "API/API_Error: the list of codes has one for this cause": [
        answers("^(Get|Delete)BucketTagging .*#no-bucket", "404 NoSuchBucket", "204|404 NoSuchTagSet"),
        answers("^(Get|Put)Object(Lock|Legal|Retention).*#no-bucket", "404 NoSuchBucket", "400 InvalidRequest|404 .*Lock.*"),
        answers("^PutObjectLockConfiguration .*#no-bucket", "404 NoSuchBucket", "409 InvalidBucketState"),
        answers("^GetBucketPolicyStatus ", "404 NoSuchBucketPolicy", "200"),
        answers("^PutBucketVersioning .*#lock", "409 InvalidBucketState", "400 InvalidBucketState"),
        answers("^PutObjectRetention .*#past-retention", "400 InvalidArgument", "400 MalformedXML"),
        answers("#short-customer-key", "400 InvalidArgument", "403 AccessDenied"),
        answers("^PutBucketLifecycle.*#no-bucket", "404 NoSuchBucket", "200"),
        answers("^AbortMultipartUpload .*#no-upload", "404 NoSuchUpload", "204"),
        answers("^Put(BucketLifecycle|ObjectLock).*#(odd-status|odd-mode|two-periods)", "400 MalformedXML", "400 InvalidArgument"),
        answers("^GetBucketPolicyStatus ", "403 (AccessDenied|InvalidAccessKeyId|SignatureDoesNotMatch)", "403"),
    ],
    "API/API_Error: in us-east-1, an owner can create a bucket again": [
        answers("^CreateBucket ", "200", "409 BucketAlreadyOwnedByYou"),
    ],
    "userguide/UsingRESTError: an error is XML with the ids of the request; no header of the object belongs to it": [
        Case("^Head", "content-type", "application/xml", ".*", "4"),
        only_theirs("", f"{STORED}|{CIPHER}|etag|last-modified", outcome="41[26]"),
        only_theirs("", "x-amz-(version-id|expiration|tagging-count|object-lock-.*)", outcome="41[26]"),
    ],
    "userguide/UsingRESTError: an error has details of its cause; bucket and key are not among the common elements": [
        *(only_ours("", f"/({names})", outcome=outcome) for outcome, names in DETAILS.items()),
        only_theirs("", "/BucketName", outcome="4(?!.*(NoSuchBucket|NotEmpty|BucketName|TagSet|Configuration))"),
        only_theirs("", "/Key", outcome="4(?!04 NoSuch(Key|Version))"),
        Case("CopySource=.*#no-bucket", "/BucketName", "missing-.*", "episode-.*"),
        Case(READ, "/RangeRequested", "bytes=.*", r"[\d-]+"),
    ],
    "userguide/mpuoverview, API/API_PutObject: a checksum that does not match is a BadDigest": [
        answers("#wrong-checksum", "400 BadDigest", "400 XAmzContentChecksumMismatch"),
    ],
    "API/API_PutBucketTagging: a tag that is not valid is an InvalidTag": [
        answers("^PutBucketTagging .*#(long|repeated)-tag", "400 InvalidTag", "400 MalformedXML"),
    ],
    "API/API_GetObjectTagging, API/API_GetObjectAttributes: the answer names the version": [
        only_ours("^GetObjectAttributes .*#versioning-suspended", "x-amz-version-id", VERSION),
        only_ours("^GetObjectTagging .*#versioning-(enabled|suspended)", "x-amz-version-id", VERSION),
    ],
    "API/API_HeadBucket: the answer has the region, and says whether the name is an alias": [
        only_ours("^HeadBucket ", "x-amz-access-point-alias", "false"),
        only_ours("^HeadBucket ", "x-amz-bucket-region", "us-east-1", "200|403"),
    ],
    "API/API_Grantee, API/API_Owner: both have an id and a name, and the type is an attribute": [
        Case("^Get(Bucket|Object)Acl ", ".*/(Owner|Grantee)/(ID|DisplayName)", "text", "-|"),
        only_theirs("^Get(Bucket|Object)Acl ", ".*/Grantee/Type", "CanonicalUser"),
    ],
    "API/API_GetObjectAcl, API/API_PutObjectAcl: versionId chooses the version": [
        answers("^(Get|Put)ObjectAcl .*VersionId.*#noncurrent", "200", "404 NoSuchKey"),
        answers("^(Get|Put)ObjectAcl .*VersionId.*#marker", "405 MethodNotAllowed", "200|404 NoSuchKey"),
    ],
    "API/API_PolicyStatus, userguide/access-control-block-public-access: a boolean, true if everybody is allowed anything": [
        Case("^GetBucketPolicyStatus ", "/IsPublic", "true|false", "FALSE"),
    ],
    "API/API_GetBucketLifecycleConfiguration, API/API_ServerSideEncryptionRule: settings come with their defaults": [
        only_ours("^(Get|Put)BucketLifecycle", "x-amz-transition-default-minimum-object-size", "all_storage_classes_128K"),
        only_ours("^GetBucketEncryption ", "/Rule/BucketKeyEnabled", "false"),
    ],
    "API/API_CopyObject, API/API_UploadPartCopy, API/API_CreateMultipartUpload: the answer confirms the encryption": [
        only_ours("^(CopyObject|UploadPartCopy|CreateMultipartUpload) ", CIPHER),
        only_ours("^Complete", "x-amz-server-side-encryption", "AES256"),
    ],
    "API/RESTObjectPOST: a form is another way to PUT, and is answered with the same headers and ETag": [
        only_ours("^PostObject ", "x-amz-(server-side-encryption|expiration|checksum-(type|crc64nvme))", outcome="2|303"),
        Case("^PostObject ", "/ETag|location", r'.*"\w{32}".*', r'.*"\w{96}".*'),
    ],
    "userguide/conditional-writes: a condition depends only on the ETag, and If-Match fails if there is no object": [
        answers(f"^PutObject (?=.*Match=(?!{OTHER_ETAG})).*(SSECustomer|#over-sse-c)", "200", "400 InvalidRequest", True),
        answers("^PutObject (?=.*Match=).*(SSECustomer|#over-sse-c)", "412 PreconditionFailed", "400 InvalidRequest"),
        answers("^PutObject .*IfMatch.*#over-(missing|marker)", "404 NoSuchKey", "200", diverges=True),
    ],
    "API/API_GetObject: a read needs the customer's key with which the object was written, even if it is empty": [
        answers(f"{READ}.*#other-customer-key.*#sse-c.*#empty", "403( AccessDenied)?", "200"),
    ],
    "API/API_GetObject: the number of tags needs the right to read tags": [
        only_theirs(f"{READ}.*#anonymous", "x-amz-tagging-count"),
    ],
    "API/API_PutObject, API/API_GetObject, API/API_CompleteMultipartUpload, API/API_Checksum: a checksum has a type": [
        only_ours("^(Put|Get|Head)Object .*Checksum", "x-amz-checksum-type", "FULL_OBJECT|COMPOSITE"),
        only_ours("^(Complete|CopyObject|GetObjectAttributes)", "(/Checksum)?/ChecksumType", "FULL_OBJECT|COMPOSITE"),
    ],
    "API/API_CopyObject, API/API_CompleteMultipartUpload: ETag and checksum are in the body, not in headers": [
        only_theirs("^(CopyObject|Complete)", f"etag|x-amz-checksum-{SUM}"),
    ],
    "API/API_PutObject: an object that is sent without a checksum gets a CRC64NVME": [
        only_ours("^(PutObject (?!.*Checksum)|CopyObject|Complete|GetObjectAttr)|ChecksumMode", "(?i).*checksum-?crc64nvme"),
        only_ours("^PutObject ", "x-amz-checksum-type", "FULL_OBJECT"),
    ],
    "API/API_CopyObject: a copy is encrypted without being asked; MinIO stores that of an encrypted object as plain text": [
        Case(f"{READ}.*#from-(CopyObject|Complete).*#sse-s3", "x-amz-server-side-encryption", "AES256", ABSENT, diverges=True),
        only_ours("^UploadPart .*#upload-with-copy", "x-amz-server-side-encryption", "AES256"),
    ],
    "API/API_CopyObject: a copy inherits the checksum and all metadata": [
        only_ours(f"{READ}.*#from-CopyObject", "expires", outcome="[23]"),
        only_ours("^CopyObject |#from-CopyObject", f"(/Checksum)+{SUM}|x-amz-checksum-{SUM}"),
    ],
    "API/API_CopyObject, API/API_UploadPartCopy: the answer names the version of the source": [
        only_ours("CopySource=.*#versioning-(enabled|suspended)", "x-amz-copy-source-version-id", VERSION),
    ],
    "API/API_UploadPartCopy: to name a delete marker as the source is a bad request": [
        answers("CopySource=.*versionId.*#marker", "400 InvalidRequest", "405 MethodNotAllowed"),
    ],
    "API/API_CopyPartResult: a copied part gets the checksum that its upload asks for": [
        answers("^UploadPartCopy .*#upload-with-checksum", "200", "400 InvalidArgument", diverges=True),
    ],
    "API/API_GetObjectAttributes: sizes are there even if 0, and are those uploaded; only an upload in parts has parts": [
        only_ours("^GetObjectAttributes .*ObjectSize", "/ObjectSize", "0"),
        only_theirs("^GetObjectAttributes (?!.*#from-Complete)", "/ObjectParts/.*"),
        Case("^GetObjectAttributes .*#sse-", "/ObjectParts/Part/Size", r"0|6|8|100|819[23]|70000|\d{7,}", r"\d+"),
    ],
    "userguide/DeleteMarker, userguide/ManagingDelMarkers: with versioning, each delete without a version adds a marker": [
        Case(f"^DeleteObject {GONE}", "x-amz-(delete-marker|version-id)", f"true|{VERSION}", ".*", diverges=True),
        only_ours("^DeleteObject .*#versioning-suspended", "x-amz-delete-marker", "true"),
        only_ours("^DeleteObjects .*#versioning-suspended", "/Deleted/DeleteMarker.*", "true|null"),
        Case(f"^DeleteObjects {GONE}", "/Deleted/DeleteMarker.*", f"true|{VERSION}", ".*", diverges=True),
    ],
    "userguide/DeleteMarker, API/API_HeadObject: an answer describes a marker that it meets, which can only be deleted": [
        only_ours("#marker", "allow|last-modified", "DELETE|HTTP now.*", "405"),
        only_ours("#marker", "x-amz-(delete-marker|version-id)", f"true|{VERSION}", "40[45]"),
    ],
    "API/API_ListObjectsV2, API/API_GetObjectAttributesParts: a list is cut only if more entries follow": [
        Case("^GetObjectAttributes ", "/ObjectParts/IsTruncated", "false", "true"),
        Case("^ListObjectsV2 .*ContinuationToken", "/IsTruncated", "false", "true"),
        only_theirs("^ListObjectsV2 .*ContinuationToken", "/NextContinuationToken"),
    ],
    "API/API_DeleteMarkerEntry: a marker has no ETag, size or class": [
        only_theirs("^ListObjectVersions ", "/DeleteMarker/(ETag|Size|StorageClass)"),
    ],
    "API/API_ListObjects, API/API_ListObjectVersions: a marker is a key or a version, and only a cut listing has one": [
        Case("^ListObject", "/Next(Key)?Marker", PRESENT, r"OURS(\[|%5B)minio_cache.*"),
        Case("^ListObjectVersions ", "/NextVersionIdMarker", "-|null", ""),
        only_theirs("^ListObjects (?!.*Delimiter)", "/NextMarker"),
    ],
    "API/API_MultipartUpload: an upload has an owner, an initiator, a class and its kind of checksum": [
        Case("^ListMultipartUploads ", "/Upload/((Owner|Initiator)/.*|StorageClass)", "text|STANDARD", ""),
        only_ours("^ListMultipartUploads ", "/Upload/Checksum(Algorithm|Type)", f"{SUM}|COMPOSITE"),
    ],
    "API/API_ListParts: the empty text is no algorithm and no type": [
        Case("^ListParts ", "/Checksum(Algorithm|Type)", "-|COMPOSITE", ""),
    ],
    "userguide/object-lock, userguide/troubleshoot-403-errors: what a lock forbids is denied with 403": [
        answers("^(DeleteObject .*VersionId|PutObjectRetention ).*#signed.*#lock", "403 AccessDenied", "400 InvalidRequest"),
        Case("^DeleteObjects .*#lock", "/Error/Code", "AccessDenied", "InvalidRequest"),
    ],
    "API/API_PutObjectLockConfiguration: an existing bucket can get object lock, and a default holds for every new object": [
        Case(f"{READ}.*#(from-Post|from-Complete|held)", "x-amz-object-lock-(mode|retain.*)", PRESENT, ABSENT, diverges=True),
        answers("^PutObjectLockConfiguration .*#versioning-enabled #no-lock", "200", "409 InvalidBucketState", diverges=True),
    ],
    "API/ErrorResponses: a lock that is not set has the status 404": [
        answers("^GetObject(Retention|LegalHold) ", "404 NoSuchObjectLockConfiguration", "400 NoSuchObjectLockConfiguration"),
    ],
    "API/API_PutBucketCors, API/API_PutBucketOwnershipControls, API/API_GetPublicAccessBlock: MinIO lacks these settings": [
        answers("^(Put|Get|Delete)BucketCors ", "20[04]", "501 NotImplemented|404 NoSuchCORSConfiguration"),
        answers(r"^\w+OwnershipControls ", "20[04]", "501 NotImplemented|400 MalformedXML|409 BucketNotEmpty"),
        answers("^GetPublicAccessBlock ", "404 NoSuch(Bucket|PublicAccessBlockConfiguration)|403 .*", "501 NotImplemented"),
    ],
    "API/API_RenameObject: the answer has no ETag; MinIO takes the request for an empty PUT": [
        only_theirs("^RenameObject ", "etag|x-amz-server-side-encryption"),
    ],
    "API/API_PutObjectAcl: the sample answers name the version": [
        only_ours("^PutObjectAcl .*#versioning-(enabled|suspended)", "x-amz-version-id", VERSION),
    ],
    "API/API_DeleteObjects: the sample error has no element for a version that was not named": [
        only_theirs("^DeleteObjects ", "/Error/VersionId", ""),
    ],
    "API/API_PutBucketTagging, API/RESTOPTIONSobject: the status of the sample answer": [
        # The page's syntax has 200. LocalStack's test_bucket_tagging_crud records the sample's 204.
        answers("^PutBucketTagging ", "204", "200"),
        answers("^Preflight ", "200", "204"),
    ],
    "API/API_ListMultipartUploads: the sample answer with a delimiter is not truncated, and has both markers": [
        Case("^ListMultipartUploads ", "/NextKeyMarker", "|".join(map(re.escape, KEYS)), ""),
        Case("^ListMultipartUploads ", "/NextUploadIdMarker", "[0-9a-f]{16,}", ""),
    ],
    "API/API_GetObjectAttributes: the root in the syntax of the answer": [
        Case("^GetObjectAttributes ", "root", "GetObjectAttributesResponse", "getObjectAttributesResponse"),
    ],
    "API/API_Object, API/API_ObjectVersion: a listing names the algorithm and the type of a checksum": [
        only_ours("^ListObject", "/(Contents|Version)/Checksum(Algorithm|Type)", f"{SUM}|CRC64NVME|FULL_OBJECT|COMPOSITE"),
    ],
    "userguide/lifecycle-expire-general-considerations: the expiry in an answer is that of the current version": [
        only_theirs(f"{READ}.*VersionId.*#noncurrent", "x-amz-expiration"),
    ],
}

# Quorate's answer follows from a rule in Amazon's documentation, which does not mention the very case.
INFERRED = {
    "API/API_UploadPartCopy: a source that is unfit for a range is an InvalidRequest; LocalStack, test_upload_part_copy_range": [
        answers("CopySourceRange=.*#empty", "400 InvalidRequest", "416 InvalidRange"),
    ],
    "API/API_GetObject: a part is a range, and ranges follow RFC 9110, in which none is empty and a 416 names the size": [
        # The first is recorded in apache/arrow-rs-object-store/issues/846, the second in aws/aws-sdk-net/pull/4477.
        answers(f"{READ}.*Range=bytes=-.*#empty", "200", "206"),
        answers(f"{READ}.*PartNumber=1.*#empty", "200", "206"),
        only_ours(READ, "content-range", r"bytes \*/\d+", "416"),
    ],
    "userguide/checking-object-integrity-upload: a read by a part's number has its checksum; here the part is the object": [
        only_ours(f"{READ}.*PartNumber=1 ChecksumMode.*#from-PutObject", f"x-amz-checksum-{SUM}"),
    ],
    "userguide/object-lock-overview, userguide/mpuoverview: an object gets the default when the completion creates it": [
        # But userguide/UsingMetadata dates an object from the beginning of its upload. With the default of that time, an
        # upload could escape a stricter one.
        Case(f"{READ}.*#default-changed", "x-amz-object-lock-(mode|retain.*)", ".*", PRESENT, diverges=True),
    ],
    "API/RESTCommonResponseHeaders: Vary is not among them, so MinIO's Accept-Encoding has no basis": [
        # For the sake of browsers' caches, both servers name Origin even if the request has none. Amazon does not.
        Case("", "vary", "Origin", "Origin, Accept-Encoding"),
    ],
}

# The documentation does not support Quorate's answer, but others have seen Amazon give it.
RECORDED = {
    "LocalStack, test_bucket_versioning_crud: an unknown status is malformed; by API/API_Error, both codes would fit": [
        answers("^PutBucketVersioning .*#odd-status", "400 MalformedXML", "400 IllegalVersioningConfigurationException"),
    ],
    "versity/versitygw/issues/1734: a retention that ends in the past is an invalid argument": [
        answers("ObjectLockMode=.*#past-retention", "400 InvalidArgument", "400 InvalidRequest"),
    ],
    "LocalStack, test_list_parts_pagination: the last page has a marker": [
        Case("^ListParts ", "/NextPartNumberMarker", "[12]", "0"),
    ],
    "LocalStack, test_bucket_lifecycle_configuration_object_expiry_versioned: a read of a version is told no expiry": [
        only_theirs(f"{READ}.*VersionId(?!.*#noncurrent)", "x-amz-expiration"),
    ],
    "versity/versitygw/issues/1814: a listing names the region": [
        only_ours("^ListObjects", "x-amz-bucket-region", "us-east-1", "200"),
    ],
}

# Amazon's answer is not known. Each reason says why Quorate does not follow MinIO.
UNDOCUMENTED = {
    "programs written for release 0.3 may read the metadata in a 304": [
        only_ours(READ, "x-amz-meta-.*", outcome="304"),
    ],
}

# Here it is Quorate that differs from Amazon.
DEVIATIONS = {
    "release 0.3 has promised that a copy within a bucket moves no data and keeps its ETag; by API/API_Object it is an MD5": [
        Case("^CopyObject .*#from-Complete", "/ETag", r'"\w{32}-\d"', r'"\w{32}"', diverges=True),
    ],
    "renames of folders and transactions are extensions": [
        only_ours("^RenameObject ", "x-quorate-renamed", "1"),
        answers("^Transaction ", "200", "400 BadRequest"),
    ],
}

CASES = [case for cases in (DOCUMENTED | INFERRED | RECORDED | UNDOCUMENTED | DEVIATIONS).values() for case in cases]


@functools.cache
def cases_of(field: str) -> list[Case]:
    return [case for case in CASES if re.fullmatch(case.field, field)]
