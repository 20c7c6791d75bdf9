#!/usr/bin/env python3
"""Check real clients against a ring of three `quorate mirror`.

    proof/clients/mirror/clients.py [--install] [--program FILE] [--only NAME...]

Each client runs at one node, and then with an empty home at another. A download must have the origin's bytes, and the
second node must have got them from its peers. A build must find the first one's result. Images are also pulled with a
password, and must then be refused without it.

--install fills target/clients/mirror. It needs pip, micromamba, and root if a package of Debian is missing.
The checks run in a network of their own, for which they need root or user namespaces. containerd and podman need root.
"""

import argparse
import base64
import functools
import json
import os
import pathlib
import re
import sys
import textwrap
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3]))

from proof.clients.mirror import origins
from proof.clients.mirror.network import LOOPBACK, isolate
from proof.clients.mirror.origins import CREDENTIALS, IMAGE
from proof.clients.mirror.servers import FAILURES, MIB, STEP_SECONDS, Endpoint, Mirror, Site, start_ring
from proof.clients.processes import ROOT, Failure, debian, program, require, run, until

INSTALLED = ROOT / "target/clients/mirror"
HOSTS = [LOOPBACK] * 3

# Two whole pieces, and a part of a third.
PAYLOAD_BYTES = 9 * MIB + 1

# Gets a new home and the mirror's port. Leaves a file `payload` somewhere in that home.
Client = Callable[[Site, Endpoint], None]


def curl(home: Site, mirror: Endpoint) -> None:
    """Gets a part, and resumes."""
    for flags in ["--range", "0-5000000"], ["--continue-at", "-"]:
        home.run("curl", "--fail", "--no-progress-meter", "--remote-name", *flags, f"http://{mirror}/payload")


def apt(home: Site, mirror: Endpoint) -> None:
    home.write("etc/apt/sources.list", f"deb [trusted=yes] http://{mirror}/ ./\n")
    home.write("var/lib/dpkg/status", "")
    for folder in "var/lib/apt/lists/partial", "var/cache/apt/archives/partial":
        (home.folder / folder).mkdir(parents=True)
    home.environment["APT_CONFIG"] = str(home.write("apt.conf", f'Dir "{home.folder}"; APT::Sandbox::User "root";'))
    # The second update asks with If-Modified-Since.
    for _ in range(2):
        home.run("apt-get", "update", "--error-on=any")
    home.run("apt-get", "download", "payload")
    home.run("dpkg-deb", "--extract", "payload_1_all.deb", "unpacked")


def pip(home: Site, mirror: Endpoint) -> None:
    home.environment |= {"PIP_CONFIG_FILE": os.devnull, "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    home.run(sys.executable, "-m", "pip", "install", f"--index-url=http://{mirror}/simple", "--target=packages", "payload")


def uv(home: Site, mirror: Endpoint) -> None:
    home.run(INSTALLED / "uv/bin/uv", "pip", "install", "--no-config", "--no-cache", "--no-python-downloads",
             f"--python={sys.executable}", f"--default-index=http://{mirror}/simple", "--target=packages", "payload")


def huggingface_hub(home: Site, mirror: Endpoint) -> None:
    home.environment |= {"PYTHONPATH": f"{INSTALLED}/huggingface_hub", "HF_ENDPOINT": f"http://{mirror}", "HF_TOKEN": "hf_reader"}
    home.environment |= {f"HF_HUB_DISABLE_{it}": "1" for it in ("XET", "TELEMETRY", "UPDATE_CHECK")}
    home.run(sys.executable, INSTALLED / "huggingface_hub/bin/hf", "download", origins.REPOSITORY)


def containerd(registry: Endpoint, has_password: bool, home: Site, mirror: Endpoint) -> None:
    socket = home.folder / "socket"
    configuration = home.write("containerd.toml", f"""
        version = 2
        root = "{home.folder}/root"
        state = "{home.folder}/state"
        disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        grpc.address = "{socket}"
        """)
    home.write(f"hosts/{registry}/hosts.toml", f"""
        server = "http://{registry}"
        [host."http://{mirror}"]
        capabilities = ["pull", "resolve"]
        """)
    home.until_ready(home.start("containerd", ["containerd", f"--config={configuration}"]), socket.exists)
    home.run("ctr", f"--address={socket}", "images", "pull", "--hosts-dir=hosts", "--snapshotter=native",
             *([f"--user={CREDENTIALS}"] if has_password else []), f"{registry}/{IMAGE}")


def log_in(has_password: bool, home: Site, mirror: Endpoint) -> None:
    """Writes the file of `docker login`, which podman, skopeo and crane read. They look for the mirror's address in it."""
    entries = {str(mirror): {"auth": base64.b64encode(CREDENTIALS.encode()).decode()}} if has_password else {}
    home.write(".docker/config.json", json.dumps({"auths": entries}))


def configure_containers(registry: Endpoint, home: Site, mirror: Endpoint) -> None:
    home.write(".config/containers/registries.conf", f"""
        [[registry]]
        location = "{registry}"
        insecure = true
        [[registry.mirror]]
        location = "{mirror}"
        insecure = true
        """)
    # Root's cache of blob locations has a fixed path. Only this run sees the mount.
    home.run("mount", "--mkdir", "--types=tmpfs", "tmpfs", "/var/lib/containers")


def podman(registry: Endpoint, has_password: bool, home: Site, mirror: Endpoint) -> None:
    log_in(has_password, home, mirror)
    configure_containers(registry, home, mirror)
    home.environment["CONTAINERS_CONF"] = str(home.write("containers.conf", '[engine]\nlock_type = "file"\n'))
    folders = [f"--{it}={home.folder}/{it}" for it in ("root", "tmpdir", "network-config-dir")]
    home.run("podman", *folders, f"--runroot=/run/{home.folder.name}", "--storage-driver=vfs", "--events-backend=none",
             "--cgroup-manager=cgroupfs", "pull", f"{registry}/{IMAGE}")


def skopeo(registry: Endpoint, has_password: bool, home: Site, mirror: Endpoint) -> None:
    log_in(has_password, home, mirror)
    configure_containers(registry, home, mirror)
    home.run("skopeo", "copy", f"docker://{registry}/{IMAGE}", "dir:image")
    digest = json.loads((home.folder / "image/manifest.json").read_text())["layers"][0]["digest"]
    home.run("tar", "--extract", f"--file=image/{digest.removeprefix('sha256:')}")


def crane(_registry: Endpoint, has_password: bool, home: Site, mirror: Endpoint) -> None:
    log_in(has_password, home, mirror)
    home.run(INSTALLED / "crane/bin/crane", "export", f"{mirror}/{IMAGE}", "image.tar")
    home.run("tar", "--extract", "--file=image.tar")


def compile_with(home: Site, wrapper: str | pathlib.Path) -> None:
    # The assembler includes bytes that the caches do not see, so two objects are equal only after a hit.
    home.write("random", os.urandom(PAYLOAD_BYTES))
    home.write("payload.c", r'__asm__(".inc" "bin \"random\"");')
    home.run(wrapper, "gcc", "-c", "payload.c", "-o", "payload")


def ccache(home: Site, store: Endpoint) -> None:
    home.environment["CCACHE_REMOTE_STORAGE"] = f"http://{store}/ccache"
    compile_with(home, "ccache")


def sccache(home: Site, store: Endpoint) -> None:
    wrapper = INSTALLED / "sccache/bin/sccache"
    home.environment |= {"SCCACHE_WEBDAV_ENDPOINT": f"http://{store}", "SCCACHE_WEBDAV_KEY_PREFIX": "sccache",
                         "SCCACHE_SERVER_PORT": str(Endpoint().port)}
    compile_with(home, wrapper)

    def has_finished() -> bool:
        stats = json.loads(home.run(wrapper, "--show-stats", "--stats-format=json"))["stats"]
        require(not stats["cache_write_errors"], "sccache could not write")
        return bool(stats["cache_writes"] or stats["cache_hits"]["counts"])

    until(has_finished, "sccache's upload", STEP_SECONDS)
    home.run(wrapper, "--stop-server")


def activate(home: Site, name: str) -> None:
    prefix = INSTALLED / name
    home.environment |= {"PATH": f"{prefix}/bin:{os.environ['PATH']}", "CONDA_PREFIX": str(prefix),
                         "JAVA_HOME": f"{prefix}/lib/jvm"}


def bazel(home: Site, store: Endpoint) -> None:
    activate(home, "bazel")
    # With a rule and a platform of its own, the build needs no downloads.
    home.write("WORKSPACE", "")
    home.write("BUILD", 'load(":random.bzl", "random")\nplatform(name = "here")\nrandom(name = "random", out = "payload")\n')
    home.write("random.bzl", textwrap.dedent(f"""
        def _random(ctx):
            out = ctx.outputs.out
            ctx.actions.run_shell(outputs = [out], command = "head -c {PAYLOAD_BYTES} /dev/urandom >" + out.path)
        random = rule(_random, attrs = {{"out": attr.output()}})
        """))
    home.run("bazel", "--batch", "--ignore_all_rc_files", f"--output_base={home.folder}/.output",
             "--host_jvm_args=-XX:TieredStopAtLevel=1", "build", "--noenable_bzlmod", "--experimental_repository_disable_download",
             "--host_platform=//:here", "--platforms=//:here", "--spawn_strategy=local", "--symlink_prefix=/",
             f"--remote_cache=http://{store}/bazel", "//:payload")


def gradle(home: Site, store: Endpoint) -> None:
    activate(home, "gradle")
    home.write("settings.gradle", f"""
        buildCache {{ remote(HttpBuildCache) {{ url = 'http://{store}/gradle/'; push = true }} }}
        """)
    home.write("build.gradle", f"""
        tasks.register('random') {{
            def output = file('build/payload')
            outputs.file(output)
            outputs.cacheIf {{ true }}
            doLast {{ output.bytes = new byte[{PAYLOAD_BYTES}].tap {{ new Random().nextBytes(it) }} }}
        }}""")
    home.environment |= {"GRADLE_USER_HOME": f"{home.folder}/.home", "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1"}
    # The build needs no downloads. `--offline` would turn the remote cache off.
    home.run("gradle", "--no-daemon", "--no-scan", "--build-cache", "random")


def result_of(client: Client, mirror: Mirror) -> bytes:
    with Site() as home:
        client(home, mirror.endpoint)
        results = {path.read_bytes() for path in home.folder.rglob("payload") if path.is_file()}
        require(len(results) == 1, f"the client has left {len(results)} payloads\n{home.logs()}")
        return results.pop()


def require_sharing(client: Client, mirrors: list[Mirror], payload: bytes) -> None:
    for mirror in mirrors[:2]:
        require(result_of(client, mirror) == payload, "the bytes differ from the origin's")
    counted = mirrors[1].status()["bytes"]
    # Probes and small files always come from the origin.
    require(min(counted["from_peers"], counted["to_clients"]) >= len(payload) and counted["from_origin"] < MIB // 4,
            f"the second node has not got the bytes from its peers: {counted}")


def check_download(publish: Callable[[Site, bytes], Endpoint], client: Client, quorate: str) -> None:
    payload = os.urandom(PAYLOAD_BYTES)
    with Site() as site:
        mirrors = start_ring(site, quorate, HOSTS, publish(site, payload), f"--allow-redirect={origins.STORAGE.address}")
        require_sharing(client, mirrors, payload)


def require_refusal(client: Client, mirror: Mirror) -> None:
    try:
        result_of(client, mirror)
    except Failure as failure:
        require(re.search("(?i)unauthorized|authentication required|authorization failed", str(failure)), str(failure))
    else:
        raise Failure("a private image was pulled without the password")


def check_image(pull: Callable[[Endpoint, bool, Site, Endpoint], None], quorate: str) -> None:
    payload = os.urandom(PAYLOAD_BYTES)
    for is_private in False, True:
        with Site() as site:
            registry = origins.image_registry(site, payload, is_private)
            mirrors = start_ring(site, quorate, HOSTS, registry)
            require_sharing(functools.partial(pull, registry, is_private), mirrors, payload)
            if is_private:
                require_refusal(functools.partial(pull, registry, False), mirrors[1])


def check_build(client: Client, quorate: str) -> None:
    """Each build makes random bytes, so only a hit gives the same result twice."""
    with Site() as site:
        first, second, _ = start_ring(site, quorate, HOSTS, None)
        require(result_of(client, first) == result_of(client, second), "the second build has not used the first one's result")
        counted = second.status()["bytes"]
        require(min(counted["from_peers"], counted["to_clients"]) >= PAYLOAD_BYTES, f"the second node had no hit: {counted}")


CHECKS: dict[str, Callable[[str], None]] = {
    "curl": functools.partial(check_download, origins.plain_file, curl),
    "apt": functools.partial(check_download, origins.debian_repository, apt),
    "pip": functools.partial(check_download, origins.python_index, pip),
    "uv": functools.partial(check_download, origins.python_index, uv),
    "huggingface_hub": functools.partial(check_download, origins.model_hub, huggingface_hub),
    **{pull.__name__: functools.partial(check_image, pull) for pull in (containerd, podman, skopeo, crane)},
    **{build.__name__: functools.partial(check_build, build) for build in (ccache, sccache, bazel, gradle)},
}

DEBIAN = {
    "curl": ["curl"],
    "containerd": ["docker-registry", "containerd"],
    "podman": ["docker-registry", "podman"],
    "skopeo": ["docker-registry", "skopeo"],
    "crane": ["docker-registry"],
    "ccache": ["gcc", "ccache"],
    "sccache": ["gcc"],
}
PYPI = {"uv": "0.14.1", "huggingface_hub": "2.10.0"}
# Bazel 9 has no WORKSPACE, without which the build would download modules.
CONDA = {"crane": "0.21", "sccache": "0.11", "bazel": "7.7", "gradle": "9.3"}


def install(names: list[str]) -> None:
    debian("iproute2", "nginx", *{package for name in names for package in DEBIAN.get(name, [])})
    for name in names:
        folder = INSTALLED / name
        if name in PYPI and not folder.exists():
            run([sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", f"--target={folder}", f"{name}=={PYPI[name]}"])
        if name in CONDA and not (folder / "bin" / name).exists():
            run(["micromamba", "create", "--yes", "--quiet", f"--prefix={folder}", "--override-channels",
                 "--channel=conda-forge", f"{name}={CONDA[name]}"])


def passes(name: str, quorate: str) -> bool:
    begun = time.monotonic()
    try:
        CHECKS[name](quorate)
    except FAILURES as failure:
        print(f"{name}: FAILED: {failure}", flush=True)
        return False
    print(f"{name}: passed in {time.monotonic() - begun:.1f} s", flush=True)
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--install", action="store_true")
    parser.add_argument("--program", type=lambda name: os.path.abspath(program(name)), help="the program quorate")
    parser.add_argument("--only", nargs="+", choices=list(CHECKS), default=list(CHECKS), metavar="NAME", help=", ".join(CHECKS))
    options = parser.parse_args()
    if not options.install and not options.program:
        parser.error("give --program, --install, or both")
    if options.install:
        install(options.only)
    if options.program:
        isolate()
        failed = [name for name in options.only if not passes(name, options.program)]
        require(not failed, f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        raise SystemExit(str(failure)) from None
