"""Errors, ids, probes, settings and listings, field by field; and unusual requests that S3 accepts."""

from typing import Any
from xml.etree import ElementTree

from botocore.auth import HmacV1Auth, S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from .setting import Answer, Check, Setting, Signer, refused, same


def elements(answer: Answer) -> dict[str, str]:
    return {
        child.tag.split("}")[-1]: child.text or ""
        for child in ElementTree.fromstring(answer.body)
    }


def fields(output: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in output.items() if name != "ResponseMetadata"}


def errors_have_their_elements(it: Setting) -> None:
    it.put("a")
    at = f"/{it.bucket}"
    expired = Signer(it.key, skew_seconds=-120).presign("GET", it.host, f"{at}/a", {})
    for answer, expected in [
        (
            it.signed("PUT", f"{at}/a", b"", {"if-none-match": "*"}),
            {"Condition": "If-None-Match"},
        ),
        (
            it.signed("GET", f"{at}/a", b"", {"if-match": "x"}),
            {"Condition": "If-Match"},
        ),
        (it.signed("GET", f"{at}/%3C%26%01"), {"Code": "NoSuchKey", "Key": "<&\ufffd"}),
        (
            it.signed("GET", f"{at}/a?uploadId=x"),
            {"Code": "NoSuchUpload", "UploadId": "x"},
        ),
        (
            it.signed("GET", f"{at}/a?versionId=x"),
            {"ArgumentName": "versionId", "ArgumentValue": "x"},
        ),
        (
            it.signed("GET", f"{at}?max-keys=x"),
            {"ArgumentName": "max-keys", "ArgumentValue": "x"},
        ),
        (
            it.signed("GET", f"{at}?max-keys=-1"),
            {"ArgumentName": "max-keys", "ArgumentValue": "-1"},
        ),
        (
            it.signed("GET", f"{at}/{'k' * 1025}"),
            {"Size": "1025", "MaxSizeAllowed": "1024"},
        ),
        (
            it.signed("GET", f"{at}x"),
            {"Code": "NoSuchBucket", "BucketName": f"{it.bucket}x"},
        ),
        (
            it.signed("GET", "/A"),
            {"Code": "InvalidBucketName", "BucketName": "A", "Resource": "/A"},
        ),
        (it.signed("DELETE", at), {"Code": "BucketNotEmpty", "BucketName": it.bucket}),
        (it.signed("PATCH", f"{at}/a"), {"Method": "PATCH", "ResourceType": "OBJECT"}),
        (it.signed("GET", at, key=("nobody", "x")), {"AWSAccessKeyId": "nobody"}),
        (
            it.send("GET", at, b"", {}, Signer(it.key, skew_seconds=1000)),
            {"MaxAllowedSkewMilliseconds": "900000"},
        ),
        (it.unsigned("GET", expired), {"Code": "AccessDenied", "X-Amz-Expires": "60"}),
        (
            it.unsigned("GET", f"{at}?X-Amz-Signature=1"),
            {"Code": "AuthorizationQueryParametersError"},
        ),
    ]:
        expected |= {
            "RequestId": answer.headers["x-amz-request-id"],
            "HostId": answer.headers["x-amz-id-2"],
        }
        same({name: elements(answer).get(name) for name in expected}, expected)


def answers_of_all_kinds(it: Setting) -> list[Answer]:
    at = f"/{it.bucket}/a"
    reads = [{}, {"origin": "http://localhost"}, {"if-none-match": it.put("a")["ETag"]}]
    answers = [it.signed("GET", at, b"", headers) for headers in reads]
    return answers + [
        it.unsigned("HEAD", at),
        it.unsigned("OPTIONS", at),
        it.unsigned("GET", "/%ff"),
        it.signed("DELETE", at),
    ]


def every_answer_has_an_id(it: Setting) -> None:
    answers = answers_of_all_kinds(it)
    same(
        len({answer.headers["x-amz-request-id"] for answer in answers} - {None}),
        len(answers),
    )


def every_answer_varies_by_origin(it: Setting) -> None:
    for answer in answers_of_all_kinds(it):
        assert "Origin" in answer.headers.get("vary", ""), answer
    same(it.signed("GET", f"/{it.bucket}").headers["vary"], "Origin")


def a_wrong_signature_is_explained(it: Setting) -> None:
    url = f"{it.endpoint}/{it.bucket}/a%20b?z=%2F&acl"
    request = AWSRequest("GET", url, {"x-amz-meta-a": "b  c"})
    signer = S3SigV4Auth(Credentials(it.key[0], "wrong"), "s3", "us-east-1")
    signer.add_auth(request)
    found = elements(it.unsigned("GET", url, b"", dict(request.headers)))
    del request.headers["Authorization"]
    canonical = signer.canonical_request(request)
    same(
        (found["CanonicalRequest"], found["StringToSign"]),
        (canonical, signer.string_to_sign(request, canonical)),
    )
    assert it.host in found["Message"]

    request = AWSRequest("GET", url, {"x-amz-meta-a": "b"})
    old = HmacV1Auth(Credentials(it.key[0], "wrong"))
    old.add_auth(request)
    found = elements(it.unsigned("GET", url, b"", dict(request.headers)))
    same(old.sign_string(found["StringToSign"]), found["SignatureProvided"])

    secrets = {
        "cookie": "marked",
        "x-amz-server-side-encryption-customer-key": "marked",
    }
    answer = it.signed(
        "GET",
        f"/{it.bucket}/a?X-Amz-Security-Token=marked",
        b"",
        secrets,
        (it.key[0], "wrong"),
    )
    assert "marked" not in elements(answer)["CanonicalRequest"]


def a_signature_may_have_its_time_in_date(it: Setting) -> None:
    request = AWSRequest("GET", f"{it.endpoint}/{it.bucket}", {"Date": "now"})
    S3SigV4Auth(Credentials(*it.key), "s3", "us-east-1").add_auth(request)
    assert "x-amz-date" not in request.headers
    same(it.unsigned("GET", request.url, b"", dict(request.headers)).code, "200")
    same(
        it.unsigned(
            "GET", request.url, b"", dict(request.headers) | {"Date": "now"}
        ).code,
        "AccessDenied",
    )


def version_2_signs_no_lock(it: Setting) -> None:
    url = it.client(signature_version="s3").generate_presigned_url(
        "put_object", it.at("a")
    )
    answer = it.unsigned(
        "PUT", f"{url}&legal-hold", b"<LegalHold><Status>OFF</Status></LegalHold>"
    )
    assert "version 4" in elements(answer)["Message"]


def missing_settings_say_so(it: Setting) -> None:
    for name, expected in [
        ("get_bucket_accelerate_configuration", {}),
        ("get_bucket_logging", {}),
        ("get_bucket_notification_configuration", {}),
        ("get_bucket_request_payment", {"Payer": "BucketOwner"}),
        ("list_bucket_analytics_configurations", {"IsTruncated": False}),
        ("list_bucket_intelligent_tiering_configurations", {"IsTruncated": False}),
        ("list_bucket_inventory_configurations", {"IsTruncated": False}),
        ("list_bucket_metrics_configurations", {"IsTruncated": False}),
        ("delete_bucket_website", {}),
    ]:
        same(fields(getattr(it.s3, name)(Bucket=it.bucket)), expected)
    for setting, code in [
        ("website", "NoSuchWebsiteConfiguration"),
        ("replication", "ReplicationConfigurationNotFoundError"),
        ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
        ("object-lock", "ObjectLockConfigurationNotFoundError"),
        ("publicAccessBlock", "NoSuchPublicAccessBlockConfiguration"),
        ("metrics&id=a", "NoSuchConfiguration"),
    ]:
        answer = it.signed("GET", f"/{it.bucket}?{setting}")
        same((answer.status, answer.code), (404, code))
        same(it.signed("GET", f"/{it.bucket}x?{setting}").code, "NoSuchBucket")
        same(it.unsigned("GET", f"/{it.bucket}?{setting}").code, "AccessDenied")
    same(it.signed("PUT", f"/{it.bucket}?website").code, "NotImplemented")


def lifecycle_rules_come_back_as_written(it: Setting) -> None:
    forms: list[dict[str, Any]] = [
        {"Filter": {}},
        {"Prefix": " a&\r"},
        {"Prefix": ""},
        {"Filter": {"Prefix": ""}},
        {
            "Filter": {
                "And": {
                    "Prefix": "",
                    "Tags": [{"Key": "z", "Value": ""}, {"Key": "a", "Value": "1"}],
                }
            }
        },
        {"Filter": {}, "Expiration": {"ExpiredObjectDeleteMarker": False}},
    ]
    rules = {
        "Rules": [
            {"ID": str(at), "Status": "Enabled", "Expiration": {"Days": 9}} | form
            for at, form in enumerate(forms)
        ]
    }
    name = "TransitionDefaultMinimumObjectSize"
    for given in [{name: "varies_by_storage_class"}, {}]:
        header = {name: "all_storage_classes_128K"} | given
        same(
            fields(
                it.s3.put_bucket_lifecycle_configuration(
                    Bucket=it.bucket, LifecycleConfiguration=rules, **given
                )
            ),
            header,
        )
        same(
            fields(
                it.client(member=1).get_bucket_lifecycle_configuration(Bucket=it.bucket)
            ),
            {**rules, **header},
        )


def new_buckets_have_valid_names(it: Setting) -> None:
    for end in [".-d", "-.d", "-s3alias", "--ol-s3"]:
        with refused("InvalidBucketName"):
            it.create_bucket(it.bucket + end)


def a_bucket_can_be_created_twice(it: Setting) -> None:
    it.put("a")
    same(it.s3.create_bucket(Bucket=it.bucket)["Location"], f"/{it.bucket}")
    with refused("BucketAlreadyOwnedByYou"):
        it.s3.create_bucket(
            Bucket=it.bucket,
            CreateBucketConfiguration={"Tags": [{"Key": "a", "Value": "b"}]},
        )
    same(it.keys(), ["a"])


def probes_hide_no_object(it: Setting) -> None:
    for path in [
        "/_health",
        "/minio/health/live",
        "/minio/health/ready",
        "/minio/health/cluster?maintenance=false",
    ]:
        same(
            [it.unsigned(method, path).code for method in ["GET", "HEAD"]],
            ["200", "200"],
        )
        same(
            it.unsigned("GET", path, b"", {"host": f"{it.bucket}.localhost"}).code,
            "AccessDenied",
        )
    it.bucket = it.create_bucket("minio")
    same(it.signed("GET", "/minio/health/live").code, "NoSuchKey")
    it.put("health/live")
    same(
        (it.get("health/live"), it.unsigned("GET", "/minio/health/live").body),
        (b"data", b""),
    )
    it.set_policy(("Allow", "GetObject", "/*"))
    same(
        [
            it.unsigned("GET", f"/minio/health/{name}").body
            for name in ["live", "ready"]
        ],
        [b"data", b""],
    )


def a_read_ignores_foreign_parameters(it: Setting) -> None:
    it.put("a")
    it.set_policy(("Allow", "GetObject", "/*"), ("Allow", "ListBucket", ""))
    for query in [
        "ref=a&ref=b",
        "from=caf%E9",
        "%E9=%",
        "location=home&website",
        "a&" * 200,
    ]:
        same(it.unsigned("GET", f"/{it.bucket}/a?{query}").body, b"data")
    same(
        [
            it.unsigned("GET", f"/{it.bucket}?{name}=%E9").code
            for name in ["from", "prefix"]
        ],
        ["200", "InvalidURI"],
    )


def a_completion_is_lenient_and_names_a_url(it: Setting) -> None:
    host = f"{it.bucket}.localhost:8443"
    for root, path, headers, url in [
        (
            "CompletedMultipartUpload",
            f"/{it.bucket}/a%20b",
            {},
            f"{it.endpoint}/{it.bucket}/a%20b",
        ),
        (
            "CompleteMultipartUpload",
            "/a%20b",
            {"host": host, "x-forwarded-proto": "https"},
            f"https://{host}/a%20b",
        ),
    ]:
        id = it.s3.create_multipart_upload(**it.at("a b"))["UploadId"]
        etag = it.s3.upload_part(**it.at("a b"), UploadId=id, PartNumber=1, Body=b"x")[
            "ETag"
        ]
        body = f"<{root}><Part><Size>1</Size><ETag>{etag}</ETag><PartNumber>1</PartNumber></Part></{root}>"
        same(
            elements(
                it.signed("POST", f"{path}?uploadId={id}", body.encode(), headers)
            ).get("Location"),
            url,
        )


def an_object_may_have_the_type_of_a_form(it: Setting) -> None:
    kind = "multipart/form-data; boundary=x"
    upload = it.at("a") | {
        "UploadId": it.s3.create_multipart_upload(**it.at("a"), ContentType=kind)[
            "UploadId"
        ]
    }
    etag = it.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]
    it.s3.complete_multipart_upload(
        **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}
    )
    same(it.s3.head_object(**it.at("a"))["ContentType"], kind)


def the_longest_delete_fits(it: Setting) -> None:
    """A comment stands in for 1,000 keys of 1,024 escaped characters, which take a debug build long."""
    body = f"<Delete><!--{'&quot;' * 1_024_000}--><Object><Key>a</Key></Object></Delete>"
    same(it.signed("POST", f"/{it.bucket}?delete", body.encode()).code, "200")


def buckets_and_listings_have_their_fields(it: Setting) -> None:
    same(it.signed("HEAD", f"/{it.bucket}").headers["content-type"], "application/xml")
    same(
        fields(it.s3.head_bucket(Bucket=it.bucket)),
        {"BucketRegion": "us-east-1", "AccessPointAlias": False},
    )
    same(
        it.unsigned("HEAD", f"/{it.bucket}").headers["x-amz-bucket-region"], "us-east-1"
    )
    same(
        [
            entry["BucketRegion"]
            for entry in it.s3.list_buckets(Prefix=it.bucket)["Buckets"]
        ],
        ["us-east-1"],
    )
    same(it.s3.list_buckets(BucketRegion="eu-west-1")["Buckets"], [])
    same(it.s3.list_objects_v2(Bucket=it.bucket, MaxKeys=5000)["MaxKeys"], 5000)
    it.put("a")
    it.put("b")
    pages = [
        it.s3.list_objects(Bucket=it.bucket, MaxKeys=1, Delimiter=delimiter)
        for delimiter in ["", "/"]
    ]
    same([page.get("NextMarker") for page in pages], [None, "a"])
    id = it.s3.create_multipart_upload(**it.at("a"))["UploadId"]
    page = it.s3.list_multipart_uploads(Bucket=it.bucket)
    same(
        (page["IsTruncated"], page["NextKeyMarker"], page["NextUploadIdMarker"]),
        (False, "a", id),
    )
    same(
        it.signed("PUT", f"/{it.bucket}?tagging", b"<Tagging><TagSet/></Tagging>").code,
        "204",
    )
    it.set_policy(("Allow", "GetObject", "/*"))
    policy = it.signed("GET", f"/{it.bucket}?policy")
    same(policy.headers["content-type"], "application/json")
    same(it.signed("PUT", f"/{it.bucket}?policy", policy.body).code, "204")


def unsupported_elements_are_refused_by_name(it: Setting) -> None:
    for target, path in [
        ("?encryption", ["ServerSideEncryptionConfiguration", "Rule", "BlockedEncryptionTypes"]),
        ("/a?retention", ["Retention", "EventHold"]),
    ]:
        xml = "".join(f"<{name}>" for name in path) + "".join(f"</{name}>" for name in reversed(path))
        error = elements(it.signed("PUT", f"/{it.bucket}{target}", xml.encode()))
        same((error["Code"], error["Message"].split()[-1]), ("NotImplemented", path[-1]))


CHECKS: list[Check] = [
    unsupported_elements_are_refused_by_name,
    errors_have_their_elements,
    every_answer_has_an_id,
    every_answer_varies_by_origin,
    a_wrong_signature_is_explained,
    a_signature_may_have_its_time_in_date,
    version_2_signs_no_lock,
    missing_settings_say_so,
    lifecycle_rules_come_back_as_written,
    new_buckets_have_valid_names,
    a_bucket_can_be_created_twice,
    probes_hide_no_object,
    a_read_ignores_foreign_parameters,
    a_completion_is_lenient_and_names_a_url,
    an_object_may_have_the_type_of_a_form,
    the_longest_delete_fits,
    buckets_and_listings_have_their_fields,
]
