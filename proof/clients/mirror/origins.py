"""The origins of clients.py. Each publishes a payload in the form that one kind of client expects."""

import gzip
import hashlib
import io
import json
import platform
import tarfile
import urllib.parse
import urllib.request
import zipfile

from proof.clients.mirror.network import Host
from proof.clients.mirror.servers import Endpoint, Nginx, Site

REPOSITORY = "team/payload"
IMAGE = f"{REPOSITORY}:1"
CREDENTIALS = "reader:password"
HTPASSWD = "reader:$2b$04$iMg3ZmF.tosN6uMOYqQOCe8/FsnXaMBWnlQKdxDbcFhxPTLY9Ccrm\n"

# The hub redirects to this host.
STORAGE = Host("127.0.0.2")


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def plain_file(site: Site, payload: bytes) -> Endpoint:
    site.write("files/payload", payload)
    return Nginx(site).endpoint


def debian_repository(site: Site, payload: bytes) -> Endpoint:
    control = "Package: payload\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: random bytes\n"
    site.write("package/DEBIAN/control", control).parent.chmod(0o755)
    site.write("package/payload", payload)
    archive = site.write("files/payload_1_all.deb", b"")
    site.run("dpkg-deb", "-Znone", "--build", "package", archive)
    package = archive.read_bytes()
    # apt keeps the "./" of a flat repository in its requests.
    site.write("files/Packages", f"{control}Filename: ./{archive.name}\nSize: {len(package)}\nSHA256: {sha256(package)}\n")
    return Nginx(site).endpoint


def python_index(site: Site, payload: bytes) -> Endpoint:
    members = {
        "payload": payload,
        "payload-1.dist-info/METADATA": b"Metadata-Version: 2.1\nName: payload\nVersion: 1\n",
        "payload-1.dist-info/WHEEL": b"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = "payload-1.dist-info/RECORD"
    members[record] = "".join(f"{name},,\n" for name in [*members, record]).encode()
    wheel = site.write("files/payload-1-py3-none-any.whl", b"")
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    site.write("files/simple/payload/index.html", f'<!DOCTYPE html><a href="../../{wheel.name}">{wheel.name}</a>')
    return Nginx(site).endpoint


def model_hub(site: Site, payload: bytes) -> Endpoint:
    """Answers as Hugging Face's hub does: a small file itself, and a large one with a redirect to a signed URL."""
    commit = "c0" * 20
    digest = sha256(payload)
    site.write(f"files/{digest}", payload)
    site.write(f"files/{REPOSITORY}/resolve/{commit}/config.json", "{}")
    sizes = {"config.json": 2, "payload": len(payload)}
    model = {"id": REPOSITORY, "sha": commit, "siblings": [{"rfilename": name} for name in sizes]}
    tree = [{"type": "file", "path": name, "size": size, "oid": sha256(name.encode())[:40]} for name, size in sizes.items()]
    site.write(f"files/api/models/{REPOSITORY}/revision/main", json.dumps(model))
    site.write(f"files/api/models/{REPOSITORY}/tree/{commit}", json.dumps(tree))
    storage = Nginx(site, STORAGE, server='if ($http_authorization) { return 400; } if ($arg_Signature = "") { return 403; }')
    return Nginx(site, server=f"""
        if ($http_authorization != "Bearer hf_reader") {{ return 401; }}
        add_header X-Repo-Commit {commit};
        location = /api/models/{REPOSITORY} {{ try_files $uri/revision/main =404; }}
        location = /{REPOSITORY}/resolve/{commit}/payload {{
            add_header X-Repo-Commit {commit}; add_header X-Linked-Etag '"{digest}"'; add_header X-Linked-Size {len(payload)};
            return 302 http://{storage.endpoint}/{digest}?Signature=$request_id;
        }}""").endpoint


def start_registry(site: Site, **settings: object) -> Endpoint:
    """All registries of a site have the same images."""
    endpoint = Endpoint()
    name = f"registry{endpoint.port}"
    settings |= {"version": "0.1", "http": {"addr": str(endpoint)},
                 "storage": {"filesystem": {"rootdirectory": f"{site.folder}/images"}}}
    process = site.start(name, ["docker-registry", "serve", str(site.write(f"{name}.yaml", json.dumps(settings)))])
    site.until_ready(process, endpoint.is_listening)
    return endpoint


def push_image(registry: Endpoint, payload: bytes) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    oci = "application/vnd.oci.image"

    def send(method: str, target: str, body: bytes, kind: str = "application/octet-stream") -> str:
        url = urllib.parse.urljoin(f"http://{registry}/v2/{REPOSITORY}/", target)
        with opener.open(urllib.request.Request(url, body, {"Content-Type": kind}, method=method)) as answer:
            return answer.headers["Location"]

    def push_blob(kind: str, blob: bytes) -> dict[str, object]:
        digest = f"sha256:{sha256(blob)}"
        send("PUT", f"{send('POST', 'blobs/uploads/', b'')}&digest={digest}", blob)
        return {"mediaType": f"{oci}.{kind}", "digest": digest, "size": len(blob)}

    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        member = tarfile.TarInfo("payload")
        member.size = len(payload)
        archive.addfile(member, io.BytesIO(payload))
    config = {"os": "linux", "architecture": "arm64" if platform.machine() == "aarch64" else "amd64",
              "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer.getvalue())}"]}}
    kind = f"{oci}.manifest.v1+json"
    manifest = {"schemaVersion": 2, "mediaType": kind, "config": push_blob("config.v1+json", json.dumps(config).encode()),
                "layers": [push_blob("layer.v1.tar+gzip", gzip.compress(layer.getvalue(), compresslevel=0))]}
    send("PUT", "manifests/1", json.dumps(manifest).encode(), kind)


def image_registry(site: Site, payload: bytes, is_private: bool) -> Endpoint:
    public = start_registry(site)
    push_image(public, payload)
    if not is_private:
        return public
    return start_registry(site, auth={"htpasswd": {"realm": "images", "path": str(site.write("htpasswd", HTPASSWD))}})
