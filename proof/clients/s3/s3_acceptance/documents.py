"""XML that no SDK writes, and the order within answers."""

from xml.etree import ElementTree

from .setting import Check, Setting, refused, same


def cdata_is_text(it: Setting) -> None:
    for key in ["dir/", "dir/a&b", "🦀"]:
        it.put(key)
    keys = "<Object><Key>dir/<![CDATA[a&b]]></Key></Object><Object><Key>&#x1F980;</Key></Object>"
    same(it.signed("POST", f"/{it.bucket}?delete", f"<Delete>{keys}</Delete>".encode()).code, "200")
    same(it.keys(), ["dir/"])


def lifecycle_rules_are_read_whole(it: Setting) -> None:
    def put(selection: str, days: str = "30") -> str:
        rule = f"<Rule><Status>Enabled</Status>{selection}<Expiration><Days>{days}</Days></Expiration></Rule>"
        return it.signed("PUT", f"/{it.bucket}?lifecycle", f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>".encode()).code

    same(put("<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>"), "200")
    for selection in ["<Filter>tmp/</Filter>", "<Filter Prefix='tmp/'/>", "<Prefix><?prefix?></Prefix>", "tmp/"]:
        same((selection, put(selection)), (selection, "MalformedXML"))
    same(put("<Filter/>", "1,000"), "MalformedXML")
    (rule,) = it.s3.get_bucket_lifecycle_configuration(Bucket=it.bucket)["Rules"]
    same((rule["Filter"], rule["Expiration"]), ({"Prefix": "tmp/"}, {"Days": 30}))


def no_document_loses_an_element(it: Setting) -> None:
    it.put("a")
    upload = it.s3.create_multipart_upload(**it.at("a"))["UploadId"]
    etag = it.s3.upload_part(**it.at("a"), UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
    rule = "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>"
    for method, target, root, content in [
        ("POST", "?delete", "Delete", "<Object><Key>b</Key></Object>"),
        ("POST", f"/a?uploadId={upload}", "CompleteMultipartUpload", f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"),
        ("PUT", "?tagging", "Tagging", "<TagSet/>"),
        ("PUT", "/a?tagging", "Tagging", "<TagSet/>"),
        ("PUT", "?acl", "AccessControlPolicy", ""),
        ("PUT", "/a?acl", "AccessControlPolicy", ""),
        ("PUT", "?cors", "CORSConfiguration", rule),
        ("PUT", "?versioning", "VersioningConfiguration", "<Status>Enabled</Status>"),
    ]:
        success = "204" if target == "?tagging" else "200"
        for more, code in [("<Other/>", "MalformedXML"), ("text", "MalformedXML"), ("<!-- -->", success)]:
            answer = it.signed(method, f"/{it.bucket}{target}", f"<{root}>{content}{more}</{root}>".encode())
            same((target, more, answer.code), (target, more, code))


def tags_of_a_new_bucket(it: Setting) -> None:
    name, tags = f"{it.bucket}-tagged", "<Tags><Tag><Key>k</Key><Value>v</Value></Tag></Tags>"
    same(it.signed("PUT", f"/{name}", f"<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>".encode()).code, "200")
    it.undo.callback(it.remove_bucket, name)
    same(it.s3.get_bucket_tagging(Bucket=name)["TagSet"], [{"Key": "k", "Value": "v"}])


def an_acl_names_only_the_owner(it: Setting) -> None:
    grantee = {"Type": "Group", "ID": "quorate", "URI": "http://example.org/groups/global/AllUsers"}
    for acl in [{"Grants": [{"Grantee": grantee, "Permission": "READ"}]}, {"Owner": {"ID": "other"}}]:
        with refused("NotImplemented"):
            it.s3.put_bucket_acl(Bucket=it.bucket, AccessControlPolicy=acl)
    own = it.s3.get_bucket_acl(Bucket=it.bucket)
    it.s3.put_bucket_acl(Bucket=it.bucket, AccessControlPolicy={"Owner": own["Owner"], "Grants": own["Grants"]})


def versions_and_markers_are_one_sequence(it: Setting) -> None:
    it.enable_versioning()
    expected = []
    for key in ["b", "a\r"]:
        expected.append(("Version", key, it.put(key)["VersionId"]))
        expected.append(("DeleteMarker", key, it.s3.delete_object(**it.at(key))["VersionId"]))
        expected.append(("Version", key, it.put(key)["VersionId"]))
    page = ElementTree.fromstring(it.signed("GET", f"/{it.bucket}?versions").body)
    entries = [(entry.tag.split("}")[1], entry.findtext("{*}Key"), entry.findtext("{*}VersionId")) for entry in page]
    same([entry for entry in entries if entry[1]], expected[::-1])


CHECKS: list[Check] = [
    cdata_is_text,
    lifecycle_rules_are_read_whole,
    no_document_loses_an_element,
    tags_of_a_new_bucket,
    an_acl_names_only_the_owner,
    versions_and_markers_are_one_sequence,
]
