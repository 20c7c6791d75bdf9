"""Sends the requests of differential.py, and turns each answer into fields that can be compared.

botocore only encodes and signs. Its clients would repeat requests, and hide the headers and elements that its model lacks.
"""

import base64
import collections
import dataclasses
import functools
import hashlib
import http.client
import json
import re
import ssl
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlencode
from xml.etree import ElementTree

from botocore.auth import S3SigV4Auth, S3SigV4PostAuth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.serialize import create_serializer
from botocore.session import Session
from urllib3 import encode_multipart_formdata

from proof.clients.s3.servers import KEY_ID, SECRET

MODEL = Session().get_service_model("s3")
SERIALIZER = create_serializer("rest-xml", include_validation=False)
READS = ("GetObject", "HeadObject")

Parameters = dict[str, Any]

# `outcome` is the status, with the code of an error. Headers have names in lower case, elements paths such as `/Part[1]/Size`.
Fields = dict[str, str]


@dataclasses.dataclass
class Request:
    operation: str
    parameters: Parameters
    # One of signed, presigned, anonymous, wrong-secret and wrong-key.
    caller: str = "signed"
    # What is wrong with the request, and what is known of its bucket and its object.
    facts: list[str] = dataclasses.field(default_factory=list)

    @functools.cached_property
    def text(self) -> str:
        shown = (f"{name}={len(it) if isinstance(it, bytes) else it}" for name, it in self.parameters.items())
        return " ".join([self.operation, *shown, *(f"#{fact}" for fact in [self.caller, *self.facts])])


def md5(data: bytes) -> str:
    return base64.b64encode(hashlib.md5(data).digest()).decode()


def encode(origin: str, operation: str, parameters: Parameters) -> AWSRequest:
    bucket = f"{origin}/{parameters.get('Bucket')}"
    if operation == "Preflight":
        return AWSRequest("OPTIONS", f"{bucket}/a", parameters["Headers"])
    if operation == "Transaction":
        return AWSRequest("POST", f"{bucket}?transaction", data=json.dumps(parameters["Steps"]).encode())
    parts = SERIALIZER.serialize_to_request(parameters, MODEL.operation_model(operation))
    url = origin + parts["url_path"]
    if parts["query_string"]:
        url += ("&" if "?" in url else "?") + urlencode(parts["query_string"], quote_via=quote)
    digest = {"Content-MD5": md5(parts["body"])} if parts["body"] or "Body" in parameters else {}
    return AWSRequest(parts["method"], url, digest | parts["headers"], parts["body"])


def encode_form(origin: str, parameters: Parameters, credentials: Credentials) -> AWSRequest:
    fields = dict(parameters["Fields"])
    conditions = [{"bucket": parameters["Bucket"]}, ["starts-with", "$key", ""], *parameters.get("Conditions", [])]
    conditions += [{name: value} for name, value in fields.items()]
    policy = {"expiration": parameters.get("Expiration", "2100-01-01T00:00:00.000Z"), "conditions": conditions}
    form = AWSRequest("POST", f"{origin}/{parameters['Bucket']}")
    form.context |= {"s3-presign-post-fields": fields, "s3-presign-post-policy": policy}
    S3SigV4PostAuth(credentials, "s3", "us-east-1").add_auth(form)
    folder, slash, name = parameters["Key"].rpartition("/")
    fields |= parameters.get("Unsigned", {}) | {"key": folder + slash + "${filename}", "file": (name, parameters["Body"])}
    form.data, form.headers["Content-Type"] = encode_multipart_formdata(fields)
    return form


def flatten(element: ElementTree.Element, path: str) -> Fields:
    fields = {} if len(element) or not path else {path: element.text or ""}
    counts: collections.Counter[str] = collections.Counter()
    order = []
    # Tags are a set.
    for child in sorted(element, key=ElementTree.tostring) if path == "/TagSet" else element:
        name = child.tag.rpartition("}")[2]
        fields |= flatten(child, f"{path}/{name}[{counts[name]}]".removesuffix("[0]"))
        counts[name] += 1
        if not path and name in ("Version", "DeleteMarker"):
            order.append(name[0])
    return fields | ({"order of versions": "".join(order)} if order else {})


def decode(operation: str, response: http.client.HTTPResponse) -> Fields:
    body = response.read()
    fields = {name.lower(): ", ".join(response.headers.get_all(name, [])) for name in response.headers}
    is_object = operation in READS and response.status < 300
    if not is_object:
        # How a document is framed says nothing about its content.
        fields.pop("content-length", None)
        fields.pop("transfer-encoding", None)
    if body.lstrip().startswith(b"<") and not is_object and response.status != 303:
        if b"<EncodingType>url<" in body:
            # Clients decode both as a space.
            body = re.sub(rb"<\w*(Key|Marker|Prefix)>[^<]*", lambda it: it[0].replace(b"+", b"%20"), body)
        root = ElementTree.fromstring(body.lstrip())
        fields |= flatten(root, "") | {"root": root.tag.rpartition("}")[2] + (root.text or "").strip()}
    elif operation == "GetBucketPolicy":
        fields["body"] = json.dumps(json.loads(body), sort_keys=True)
    elif body:
        fields["body"] = md5(body)
    for name in fields.keys() & {"location", "/Location"}:
        address, _, query = fields[name].partition("?")
        fields[name] = f"{unquote(address)} {sorted(parse_qsl(query))}"
    return fields | {"outcome": f"{response.status} {fields.pop('/Code', '')}".strip()}


class Endpoint:
    """A server on this machine, reached over TLS, which customers' keys need."""

    def __init__(self, port: int, authority: str) -> None:
        self.origin = f"https://127.0.0.1:{port}"
        context = ssl.create_default_context(cafile=authority)
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=120, context=context)

    def send(self, request: Request) -> Fields:
        key_id = "unknown" if request.caller == "wrong-key" else KEY_ID
        credentials = Credentials(key_id, "wrong" if request.caller == "wrong-secret" else SECRET)
        if request.operation == "PostObject":
            message = encode_form(self.origin, request.parameters, credentials)
        else:
            message = encode(self.origin, request.operation, request.parameters)
            if request.caller != "anonymous":
                signer = S3SigV4QueryAuth if request.caller == "presigned" else S3SigV4Auth
                signer(credentials, "s3", "us-east-1").add_auth(message)
        target = message.url.removeprefix(self.origin)
        try:
            self.connection.request(message.method, target, message.data or None, dict(message.headers))
            fields = decode(request.operation, self.connection.getresponse())
        except (OSError, http.client.HTTPException) as error:
            raise SystemExit(f"{self.origin} has not answered {request.text}: {error!r}") from None
        if fields["outcome"] >= "400":
            # MinIO closes the connection without notice after some errors.
            self.connection.close()
        return {name: value.replace(self.origin, "https://HOST") for name, value in fields.items()}
