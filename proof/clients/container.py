#!/usr/bin/env python3
"""Runs the command of a container as a process, with the folder volumes/NAME for each of its volumes.

    container.py FILE SERVICE [WORD...]          FILE is the output of `docker compose config`
    container.py FILE POD/CONTAINER [WORD...]    FILE is the output of `helm template`

Words replace the container's arguments, as with `exec`. The Secrets in FILE are applied first.
"""

import base64
import os
import sys
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

# The arguments, the variables, and the volume at each mount point.
Container = tuple[list[str], dict[str, str], dict[str, str]]


def volume(name: str) -> Path:
    folder = Path("volumes", name).absolute()
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def of_compose(service: Any) -> Container:
    return service["command"], service["environment"], {it["target"]: it["source"] for it in service["volumes"]}


def of_kubernetes(documents: list[Any], pod: str, name: str) -> Container:
    kinds = {document["kind"]: document for document in documents}
    if secret := kinds.get("Secret"):
        for file, content in secret["data"].items():
            path = volume(secret["metadata"]["name"]) / file
            if not path.exists():
                path.write_bytes(base64.b64decode(content))
    workload = kinds["Job" if pod == "job" else "StatefulSet"]["spec"]
    spec = workload["template"]["spec"]
    claims = [it["metadata"]["name"] for it in workload.get("volumeClaimTemplates", [])]
    sources = {claim: f"{claim}-{pod}" for claim in claims}
    for it in spec["volumes"]:
        sources[it["name"]] = it["secret"]["secretName"] if "secret" in it else it["persistentVolumeClaim"]["claimName"]
    container = next(it for it in spec.get("initContainers", []) + spec["containers"] if it["name"] == name)
    variables = {it["name"]: it.get("value", pod) for it in container["env"]}
    return container["args"], variables, {it["mountPath"]: sources[it["name"]] for it in container["volumeMounts"]}


def main(file: str, name: str, *words: str) -> None:
    documents = list(filter(None, yaml.safe_load_all(Path(file).read_text())))
    arguments, variables, mounts = (
        of_kubernetes(documents, *name.split("/")) if "/" in name else of_compose(documents[0]["services"][name])
    )

    def local(text: str) -> str:
        for point, source in mounts.items():
            text = text.replace(f"{point}/", f"{volume(source)}/")
        return text.replace("$(POD)", variables.get("POD", ""))

    # The image sets this.
    variables.setdefault("ETCD_DATA_DIR", "/data/member")
    os.environ.update({key: local(value) for key, value in variables.items()})
    os.execvp("quorate", ["quorate", *map(local, words or arguments)])


if __name__ == "__main__":
    main(*sys.argv[1:])
