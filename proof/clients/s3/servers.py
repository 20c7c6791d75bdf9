"""The servers of the checks and benchmarks of S3. All listen on loopback only, and end with their `with` block."""

import base64
import hashlib
import json
import os
import subprocess

from proof.clients.processes import ROOT, free_ports, program, url
from proof.clients.servers import Etcd, Servers

# Those of proof/harness/src/s3.rs, which the load generator uses.
KEY_ID = "QUORATETESTKEY000001"
SECRET = "secret0of0the0tests0secret0of0the0tests0"
BUCKET = "bench"

MASTER_KEY = base64.b64encode(b"the master key of the benchmarks").decode()

# The load generator spreads its objects over so many.
FOLDERS = 1_000


def load_generator():
    default = ROOT / "target/release/examples/s3-load"
    return program(os.environ.get("S3_LOAD", str(default)))


class S3Servers(Servers):
    s3_ports: list[int]
    # A folder with public.crt and private.key, if S3 is served over TLS.
    certificates: str | None = None

    def s3_url(self, port):
        return f"https://127.0.0.1:{port}" if self.certificates else url(port)

    def curl_command(self, target, *flags):
        authority = ["--cacert", f"{self.certificates}/public.crt"] if self.certificates else []
        return ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
                "--user", f"{KEY_ID}:{SECRET}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *authority, *flags,
                f"{self.s3_url(self.s3_ports[0])}/{BUCKET}{target}"]

    def put(self, target="", text=""):
        """Create the bucket, or with a target such as `?encryption=` write one of its settings."""
        digest = base64.b64encode(hashlib.md5(text.encode()).digest()).decode()
        self.until_success(*self.curl_command(target, "--request", "PUT", "--header", f"Content-MD5: {digest}", "--data", text))

    def load_command(self, *words):
        return [load_generator(), ",".join(map(str, self.s3_ports)), *map(str, words)]

    def load(self, *words):
        """Run the load generator. Returns its `count` and `seconds`, and the servers' `cpu_seconds`."""
        before = self.cpu_seconds()
        done = subprocess.run(self.load_command(*words), check=False, capture_output=True, text=True)
        if done.returncode:
            raise SystemExit(f"{words}: {done.stderr}{self.logs()}")
        return json.loads(done.stdout) | {"cpu_seconds": self.cpu_seconds() - before}


class Quorate(Etcd, S3Servers):
    """Members with S3 ports, an access key and a bucket."""

    def __init__(self, quorate, members=3, has_master_key=False, certificates=None):
        super().__init__([quorate, "serve"], quorate, members)
        self.s3_ports = free_ports(members)
        self.certificates = certificates
        flags = [f"--cert-file={certificates}/public.crt", f"--key-file={certificates}/private.key"] if certificates else []
        if has_master_key:
            file = self.folder / "master.key"
            file.touch(0o600)
            file.write_text(MASTER_KEY)
            flags.append(f"--s3-master-key-file={file}")
        for command, port in zip(self.commands, self.s3_ports):
            command += [f"--listen-s3-urls={self.s3_url(port)}", *flags]

    def prepare(self):
        super().prepare()
        key = ["files", "key", "create", "bench", "--admin", "*", "--id", KEY_ID, "--secret", SECRET]
        self.until_success(*self.client_command(*key))
        self.put()

    def fill(self, count):
        self.load("put", 128, 16, count, 3_600)


class Minio(S3Servers):
    """One process with four folders and a bucket: two shards of data and two of parity, synced as by default."""

    def __init__(self, minio, has_master_key=False, certificates=None):
        super().__init__()
        self.certificates = certificates
        self.s3_ports = free_ports(1)
        self.commands = [[minio, "server", "--quiet", f"--address=127.0.0.1:{self.s3_ports[0]}",
                          f"--certs-dir={certificates or self.folder / 'certs'}", f"{self.folder}/disk{{1...4}}"]]
        # MINIO_CI_CD lets it use folders of the root file system.
        self.environment |= {"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_CI_CD": "on",
                             "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        if has_master_key:
            self.environment["MINIO_KMS_SECRET_KEY"] = f"bench:{MASTER_KEY}"

    def prepare(self):
        self.put()

    def fill(self, count):
        """Put one small object into each folder, and make the others on its disks: by S3, a million would take an hour.

        Such an object is a directory with one file on each disk, and only the directory has its name. The files are hard links, which
        saves MinIO reads.
        """
        self.load("put", 32, 16, min(count, FOLDERS), 3_600)
        self.kill(0)
        for first in list(self.folder.glob(f"disk*/{BUCKET}/*/*/xl.meta")):
            stem, digits = str(first.parent).rsplit("-", 1)
            for number in range(int(digits) + FOLDERS, count, FOLDERS):
                directory = f"{stem}-{number:0{len(digits)}}"
                os.mkdir(directory)
                os.link(first, f"{directory}/xl.meta")
        os.sync()
        self.launch(0)
        self.until_success(*self.load_command("folders"))


class CodedMinio(Minio):
    """One process with six folders. An object has four shards of data and two of parity."""

    def __init__(self, minio: str) -> None:
        super().__init__(minio)
        self.commands[0][-1] = f"{self.folder}/disk{{1...6}}"
        self.environment["MINIO_STORAGE_CLASS_STANDARD"] = "EC:2"

    def lose_disk(self) -> None:
        """Put a file in the place of a folder, which MinIO would otherwise heal."""
        (self.folder / "disk6").rename(self.folder / "lost")
        (self.folder / "disk6").touch()
