"""The ACLs private and public-read, and the ownership controls that enable them."""

from typing import Any

from .policy_conditions import denied, public, rule, set_rules, upload_one_part
from .setting import Check, Setting, refused, same

ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"


def controls(it: Setting, ownership: str) -> dict[str, Any]:
    return {"Bucket": it.bucket, "OwnershipControls": {"Rules": [{"ObjectOwnership": ownership}]}}


def public_read_needs_the_owners_consent(it: Setting) -> None:
    answer = it.signed("PUT", f"/{it.bucket}/a", b"", {"x-amz-acl": "public-read"})
    same((answer.status, answer.code), (400, "AccessControlListNotSupported"))
    assert b"put-bucket-ownership-controls" in answer.body
    set_rules(
        it,
        rule("Allow", "GetObject", "/open/*"),
        rule("Allow", "GetObject", IpAddress={"aws:SourceIp": "127.0.0.1"}),
        rule("Deny", "GetObject", "/open/not"),
    )
    same(it.s3.get_bucket_policy_status(Bucket=it.bucket)["PolicyStatus"], {"IsPublic": True})
    it.put("open/a", ACL="public-read")
    it.s3.put_object_acl(**it.at("open/a"), ACL="public-read")
    for key in ["a", "open/not"]:
        with refused("AccessControlListNotSupported"):
            it.put(key, ACL="public-read")
    with refused("AccessControlListNotSupported"):
        it.s3.put_bucket_acl(Bucket=it.bucket, ACL="public-read")
    it.set_policy(("Allow", "*", ""))
    denied(it.client(it.create_key("--write", it.bucket)).put_bucket_ownership_controls, **controls(it, "ObjectWriter"))
    it.s3.put_bucket_ownership_controls(**controls(it, "ObjectWriter"))
    same(public(it, "/open/a"), [403])


def acls_of_objects_are_in_force(it: Setting) -> None:
    s3 = it.s3
    s3.put_bucket_ownership_controls(**controls(it, "BucketOwnerPreferred"))
    it.put("put", ACL="public-read")
    it.put("grant", GrantRead=f'uri="{ALL_USERS}"')
    s3.copy_object(**it.at("copy"), CopySource=it.at("put"), ACL="public-read")
    s3.complete_multipart_upload(**upload_one_part(s3, it.at("parts"), ACL="public-read"))
    it.post_form(s3.generate_presigned_post(it.bucket, "form", {"acl": "public-read"}, [{"acl": "public-read"}])["fields"], b"a")
    same(public(it, "/put", "/grant", "/copy", "/parts", "/form"), [200] * 5)
    s3.copy_object(**it.at("copy"), CopySource=it.at("put"))
    it.transaction({"op": "copy", "key": "parts", "source": "put"})
    s3.put_object_acl(**it.at("form"), ACL="private")
    same(public(it, "/copy", "/parts", "/form", "/missing", "", "/put?acl", "/put?tagging"), [403] * 7)
    acl = s3.get_object_acl(**it.at("put"))
    same(acl["Grants"][1:], [{"Grantee": {"Type": "Group", "URI": ALL_USERS}, "Permission": "READ"}])
    it.enable_versioning()
    it.put("copy")
    s3.put_object_acl(**it.at("copy"), VersionId="null", AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
    same(public(it, "/copy?versionId=null", "/copy"), [200, 403])
    for name, code in [("public-read-write", "NotImplemented"), ("public", "InvalidArgument")]:
        with refused(code):
            it.put("a", ACL=name)
    with refused("MissingSecurityHeader"):
        s3.put_object_acl(**it.at("put"))
    s3.put_bucket_ownership_controls(**controls(it, "BucketOwnerEnforced"))
    same((public(it, "/put"), len(s3.get_object_acl(**it.at("put"))["Grants"])), ([403], 1))


def a_denial_overrides_acls(it: Setting) -> None:
    it.s3.put_bucket_ownership_controls(**controls(it, "ObjectWriter"))
    s3 = it.client(it.create_key("--write", it.bucket))
    set_rules(it, rule("Deny", "PutObjectAcl", "/in/*", StringEquals={"s3:x-amz-acl": "public-read"}), rule("Deny", "GetObject", "/b"))
    for key in ["out/a", "b"]:
        s3.put_object(**it.at(key), ACL="public-read")
    s3.put_object(**it.at("in/a"), ACL="private")
    denied(s3.put_object, **it.at("in/a"), GrantRead=f"uri={ALL_USERS}")
    denied(s3.put_object_acl, **it.at("in/a"), AccessControlPolicy={"Grants": s3.get_object_acl(**it.at("b"))["Grants"]})
    denied(s3.rename_object, **it.at("in/a"), RenameSource="out/a")
    denied(s3.rename_object, **it.at("in/"), RenameSource="out/")
    s3.rename_object(**it.at("c"), RenameSource="out/a")
    same(public(it, "/in/a", "/b", "/c"), [403, 403, 200])


def the_acl_of_a_bucket_allows_listing(it: Setting) -> None:
    s3, enforced = it.s3, controls(it, "BucketOwnerEnforced")
    it.put("a")
    s3.create_bucket(Bucket=it.bucket)
    with refused("BucketAlreadyOwnedByYou"):
        s3.create_bucket(Bucket=it.bucket, ACL="public-read")
    same(s3.get_bucket_ownership_controls(Bucket=it.bucket)["OwnershipControls"], enforced["OwnershipControls"])
    s3.delete_bucket_ownership_controls(Bucket=it.bucket)
    with refused("OwnershipControlsNotFoundError"):
        s3.get_bucket_ownership_controls(Bucket=it.bucket)
    s3.put_bucket_acl(Bucket=it.bucket, ACL="public-read")
    same(public(it, "", "/missing", "/a", "?acl"), [200, 404, 403, 403])
    with refused("InvalidBucketAclWithObjectOwnership"):
        s3.put_bucket_ownership_controls(**enforced)
    s3.put_bucket_acl(Bucket=it.bucket, ACL="private")
    with refused("InvalidBucketAclWithObjectOwnership"):
        s3.create_bucket(Bucket=f"{it.bucket}-new", ACL="public-read", ObjectOwnership="BucketOwnerEnforced")
    for _ in range(2):
        s3.create_bucket(Bucket=f"{it.bucket}-new", ACL="public-read")
    it.undo.callback(it.remove_bucket, f"{it.bucket}-new")
    same(public(it, "", "-new"), [403, 200])


def a_public_object_reveals_no_private_names(it: Setting) -> None:
    for key in ["a b", "a+b", "c+d"]:
        it.put(key)
    set_rules(it, rule("Allow", "GetObject", StringEquals={"s3:ExistingObjectTag/class": "open"}))
    for ownership in ["BucketOwnerEnforced", "ObjectWriter"]:
        it.s3.put_bucket_ownership_controls(**controls(it, ownership))
        for source in ["a+b", "c+d", "e+f"]:
            answer = it.unsigned("PUT", f"/{it.bucket}/z?renameObject", b"", {"x-amz-rename-source": source})
            same((answer.status, source.encode() in answer.body), (403, False))


def a_denied_grant_may_have_quotes(it: Setting) -> None:
    it.s3.put_bucket_ownership_controls(**controls(it, "ObjectWriter"))
    grant = f'uri="{ALL_USERS}"'
    set_rules(it, rule("Deny", "PutObject", StringEquals={"s3:x-amz-grant-read": grant}))
    denied(it.client(it.create_key("--write", it.bucket)).put_object, **it.at("a"), GrantRead=grant)


CHECKS: list[Check] = [
    a_public_object_reveals_no_private_names,
    a_denied_grant_may_have_quotes,
    public_read_needs_the_owners_consent,
    acls_of_objects_are_in_force,
    a_denial_overrides_acls,
    the_acl_of_a_bucket_allows_listing,
]
