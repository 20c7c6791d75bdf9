"""What a check gets: a bucket, a folder, boto3, and requests that no client would send."""

import contextlib
import hashlib
import hmac
import http.client
import json
import os
import re
import secrets
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qsl, quote, urlsplit

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

MIB = 1 << 20

Key = tuple[str, str]
Headers = dict[str, str]

# A session parses the model of S3 once, and is not safe for threads.
SESSION = boto3.Session()
SESSION_LOCK = threading.Lock()


def same(found: Any, expected: Any) -> None:
    assert found == expected, f"expected {expected!r:.400}, found {found!r:.400}"


@contextlib.contextmanager
def refused(code: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        assert error.response["Error"]["Code"] == code, f"expected {code}: {error}"
    else:
        raise AssertionError(f"expected {code}, but it has succeeded")


def run(*command: str | Path, **variables: str) -> str:
    """Returns what the program has printed."""
    done = subprocess.run(command, check=False, env=os.environ | variables, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, f"{command} has ended with {done.returncode}: {done.stderr[-2000:]}"
    return done.stdout


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def code(self) -> str:
        """The S3 error code, or else the HTTP status."""
        found = re.search(rb"<Error><Code>(\w+)</Code>", self.body)
        return found[1].decode() if found else str(self.status)


def read_answer(connection: socket.socket, method: str = "PUT") -> Answer:
    with connection, http.client.HTTPResponse(connection, method=method) as response:
        response.begin()
        return Answer(response.status, response.headers, response.read())


class Signer:
    """Signature version 4, for one request and its chunks."""

    def __init__(self, key: Key, region: str = "us-east-1", skew_seconds: int = 0):
        self.date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() + skew_seconds))
        self.id, self.scope = key[0], f"{self.date[:8]}/{region}/s3/aws4_request"
        self.secret, self.previous = f"AWS4{key[1]}".encode(), ""
        for part in self.scope.split("/"):
            self.secret = hmac.digest(self.secret, part.encode(), "sha256")

    def sign(self, kind: str, *lines: str) -> str:
        text = "\n".join([f"AWS4-HMAC-SHA256{kind}", self.date, self.scope, *lines])
        self.previous = hmac.digest(self.secret, text.encode(), "sha256").hex()
        return self.previous

    def headers(self, method: str, target: str, headers: Headers) -> Headers:
        headers = dict(sorted((headers | {"x-amz-date": self.date}).items()))
        path, _, query = target.partition("?")
        pairs = sorted(parse_qsl(query, keep_blank_values=True))
        query = "&".join(f"{quote(name, safe='')}={quote(value, safe='')}" for name, value in pairs)
        lines, names = "".join(f"{name}:{value}\n" for name, value in headers.items()), ";".join(headers)
        canonical = "\n".join([method, path, query, lines, names, headers["x-amz-content-sha256"]])
        signature = self.sign("", sha256(canonical.encode()))
        credential = f"Credential={self.id}/{self.scope}, SignedHeaders={names}, Signature={signature}"
        return headers | {"authorization": f"AWS4-HMAC-SHA256 {credential}"}

    def presign(self, method: str, host: str, path: str, query: Headers, seconds: int = 60) -> str:
        """With everything in the query, as JavaScript's SDK does it."""
        own = {"Algorithm": "AWS4-HMAC-SHA256", "Credential": f"{self.id}/{self.scope}", "Date": self.date}
        own |= {"Expires": str(seconds), "SignedHeaders": "host"}
        pairs = sorted((query | {f"X-Amz-{name}": value for name, value in own.items()}).items())
        text = "&".join(f"{name}={quote(value, safe='')}" for name, value in pairs)
        canonical = "\n".join([method, path, text, f"host:{host}\n", "host", "UNSIGNED-PAYLOAD"])
        return f"{path}?{text}&X-Amz-Signature={self.sign('', sha256(canonical.encode()))}"

    def chunk(self, data: bytes) -> bytes:
        signature = self.sign("-PAYLOAD", self.previous, sha256(b""), sha256(data))
        return f"{len(data):x};chunk-signature={signature}\r\n".encode() + data + b"\r\n"


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


class Setting:
    def __init__(self, endpoints: list[str], key: Key, quorate: list[str], folder: Path):
        self.endpoints, self.endpoint, self.host = endpoints, endpoints[0], urlsplit(endpoints[0]).netloc
        self.key, self.quorate, self.folder = key, quorate, folder
        self.bucket = f"{folder.name.replace('_', '-')[:40].rstrip('-')}-{secrets.token_hex(3)}"
        self.s3 = self.client()
        self.undo = contextlib.ExitStack()

    def __enter__(self) -> Self:
        self.undo.callback(shutil.rmtree, self.folder)
        self.create_bucket(self.bucket)
        return self

    def __exit__(self, *_: object) -> None:
        self.undo.close()

    def client(self, key: Key | None = None, member: int = 0, **config: Any) -> Any:
        """Without retries, which would hide failures."""
        id, secret = key or self.key
        settings = Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, **config)
        endpoint = self.endpoints[member % len(self.endpoints)]
        with SESSION_LOCK:
            return SESSION.client(
                "s3", endpoint_url=endpoint, aws_access_key_id=id, aws_secret_access_key=secret, config=settings
            )

    def at(self, key: str) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": key}

    def put(self, key: str, data: bytes = b"data", **more: Any) -> Any:
        return self.s3.put_object(**self.at(key), Body=data, **more)

    def get(self, key: str, **more: Any) -> bytes:
        return self.s3.get_object(**self.at(key), **more)["Body"].read()

    def listed(self, prefix: str = "") -> list[Any]:
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=prefix)
        return [entry for page in pages for entry in page.get("Contents", [])]

    def keys(self, prefix: str = "") -> list[str]:
        return [entry["Key"] for entry in self.listed(prefix)]

    def create_bucket(self, name: str) -> str:
        self.s3.create_bucket(Bucket=name)
        self.undo.callback(self.remove_bucket, name)
        return name

    def remove_bucket(self, name: str) -> None:
        for page in self.s3.get_paginator("list_object_versions").paginate(Bucket=name):
            entries = page.get("Versions", []) + page.get("DeleteMarkers", [])
            if versions := [{"Key": entry["Key"], "VersionId": entry["VersionId"]} for entry in entries]:
                self.s3.delete_objects(Bucket=name, Delete={"Objects": versions, "Quiet": True})
        self.s3.delete_bucket(Bucket=name)

    def set_policy(self, *statements: tuple[str, str, str]) -> None:
        """Sets a bucket policy for all principals. A statement is (effect, action, resource suffix)."""
        written = [
            {"Effect": effect, "Principal": "*", "Action": f"s3:{action}", "Resource": f"arn:aws:s3:::{self.bucket}{rest}"}
            for effect, action, rest in statements
        ]
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Statement": written}))

    def enable_versioning(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})

    def create_key(self, *grants: str, is_deleted: bool = True) -> Key:
        made = json.loads(run(*self.quorate, "files", "key", "create", self.bucket, *grants, "-w", "json"))
        if is_deleted:
            self.undo.callback(self.delete_key, made["id"])
        return made["id"], made["secret"]

    def delete_key(self, id: str) -> None:
        run(*self.quorate, "files", "key", "delete", id)

    def begin(self, method: str, target: str, headers: Headers, signer: Signer | None) -> socket.socket:
        """Sends the head of a request. Names of headers are in lower case."""
        headers = {"host": self.host} | headers
        if signer:
            headers = signer.headers(method, target, {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | headers)
        address = urlsplit(self.endpoint)
        connection = socket.create_connection((address.hostname, address.port or 80), timeout=120)
        lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        connection.sendall("\r\n".join(lines).encode())
        return connection

    def unsigned(self, method: str, url: str, body: bytes = b"", headers: Headers | None = None) -> Answer:
        return self.send(method, url.removeprefix(self.endpoint), body, headers, None)

    def signed(
        self, method: str, target: str, body: bytes = b"", headers: Headers | None = None, key: Key | None = None
    ) -> Answer:
        return self.send(method, target, body, headers, Signer(key or self.key))

    def send(self, method: str, target: str, body: bytes, headers: Headers | None, signer: Signer | None) -> Answer:
        connection = self.begin(method, target, {"content-length": str(len(body))} | (headers or {}), signer)
        connection.sendall(body)
        return read_answer(connection, method)

    def post_form(self, fields: dict[str, str], data: bytes, target: str = "") -> Answer:
        head = "--boundary\r\nContent-Disposition: form-data; name="
        form = "".join(f'{head}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
        body = f'{form}{head}"file"; filename="photo.jpg"\r\n\r\n'.encode() + data + b"\r\n--boundary--\r\n"
        return self.unsigned("POST", f"/{self.bucket}{target}", body, {"content-type": "multipart/form-data; boundary=boundary"})

    def transaction(self, *operations: dict[str, Any], key: Key | None = None) -> Answer:
        return self.signed("POST", f"/{self.bucket}?transaction", json.dumps(operations).encode(), key=key)


Check = Callable[[Setting], None]
