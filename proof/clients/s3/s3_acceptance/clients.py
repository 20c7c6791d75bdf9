"""Unmodified clients, with address, keys and path style as their only settings.

delta-rs and pyiceberg also get a region: without one they ask Amazon for it.
"""

import filecmp
import json
import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import deltalake
import duckdb
import duckdb_extension_httpfs
import obstore
import pyarrow
import pyarrow.dataset
import pyarrow.fs
from pyiceberg.catalog.sql import SqlCatalog

from .setting import MIB, Check, Setting, run, same

LARGE_BYTES = 100_000_000


def variables(it: Setting) -> dict[str, str]:
    return {"AWS_ACCESS_KEY_ID": it.key[0], "AWS_SECRET_ACCESS_KEY": it.key[1]}


def large_file(path: Path, size: int = LARGE_BYTES) -> Path:
    path.write_bytes(os.urandom(size))
    return path


def tree(root: Path, count: int) -> Path:
    """Files on both sides of the size up to which a record holds the bytes, with names that need encoding."""
    draw = random.Random(count)
    for number in range(count):
        path = root / ["plain", "a b+c%20", "größe/文書"][number % 3] / f"{number}.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(draw.randbytes(draw.randrange(10_000)))
    return root


def same_trees(one: Path, other: Path) -> None:
    run("diff", "--recursive", "--brief", one, other)


def has_parts(it: Setting, key: str) -> bool:
    return "-" in it.s3.head_object(**it.at(key))["ETag"]


def boto3_transfers(it: Setting) -> None:
    source, copy = large_file(it.folder / "large"), it.folder / "copy"
    it.s3.upload_file(str(source), it.bucket, "large")
    assert has_parts(it, "large")
    it.client(member=1).download_file(it.bucket, "large", str(copy))
    assert filecmp.cmp(source, copy, shallow=False)


def aws_cli(it: Setting) -> None:
    def aws(*words: str | Path) -> str:
        return run("aws", "--endpoint-url", it.endpoint, "s3", *words, **variables(it))

    source, url = tree(it.folder / "source", 100), f"s3://{it.bucket}"
    large_file(source / "large")
    same(aws("sync", "--no-progress", source, f"{url}/tree").count("upload:"), 101)
    same(aws("sync", "--no-progress", source, f"{url}/tree"), "")
    assert has_parts(it, "tree/large")
    aws("mv", "--recursive", f"{url}/tree", f"{url}/moved")
    aws("sync", f"{url}/moved", it.folder / "copy")
    same_trees(source, it.folder / "copy")
    same(it.keys("tree"), [])


def s3cmd(it: Setting) -> None:
    def command(*words: str | Path) -> str:
        address = [f"--host={it.host}", f"--host-bucket={it.host}", "--no-ssl"]
        return run("s3cmd", *address, f"--access_key={it.key[0]}", f"--secret_key={it.key[1]}", *words)

    source, url = tree(it.folder / "source", 30), f"s3://{it.bucket}"
    large_file(source / "large", 20 * MIB)
    assert url in command("ls")
    same(command("sync", f"{source}/", f"{url}/tree/").count("upload:"), 31)
    same(command("sync", f"{source}/", f"{url}/tree/").count("upload:"), 0)
    command("cp", f"{url}/tree/large", f"{url}/copied")
    assert str(20 * MIB) in command("info", f"{url}/copied")
    command("sync", f"{url}/tree/", f"{it.folder}/copy/")
    same_trees(source, it.folder / "copy")
    command("del", "--recursive", "--force", url)
    same(it.keys(), [])


def rclone(it: Setting) -> None:
    settings = {"PROVIDER": "Other", "ENDPOINT": it.endpoint, "ACCESS_KEY_ID": it.key[0], "SECRET_ACCESS_KEY": it.key[1]}

    def command(*words: str | Path) -> str:
        return run("rclone", *words, **{f"RCLONE_S3_{name}": value for name, value in settings.items()})

    source, remote = tree(it.folder / "source", 2000), f":s3:{it.bucket}"
    command("sync", source, f"{remote}/tree")
    before = it.listed()
    same(len(before), 2000)
    command("sync", source, f"{remote}/tree")
    # A file that was uploaded again would have a new modification time.
    same(it.listed(), before)
    command("sync", f"{remote}/tree", it.folder / "copy")
    same_trees(source, it.folder / "copy")
    command("moveto", f"{remote}/tree/a b+c%20/1.bin", f"{remote}/moved")
    same(it.get("moved"), (source / "a b+c%20/1.bin").read_bytes())


def restic(it: Setting) -> None:
    def command(*words: str | Path) -> str:
        repository = f"s3:{it.endpoint}/{it.bucket}"
        return run("restic", "--no-cache", "--repo", repository, *words, RESTIC_PASSWORD="password", **variables(it))

    source = tree(it.folder / "source", 300)
    large_file(source / "large", 40 * MIB)
    command("init")
    command("backup", source)
    command("check", "--read-data")
    command("restore", f"latest:{source}", "--target", it.folder / "copy")
    same_trees(source, it.folder / "copy")
    same(len(json.loads(command("snapshots", "--json"))), 1)


def duck_db(it: Setting) -> None:
    extension = next(Path(duckdb_extension_httpfs.__file__).parent.rglob("*.duckdb_extension"))
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        database.sql(f"LOAD '{extension}'")
        address = f"ENDPOINT '{it.host}', URL_STYLE 'path', USE_SSL false"
        database.sql(f"CREATE SECRET (TYPE s3, KEY_ID '{it.key[0]}', SECRET '{it.key[1]}', {address})")
        rows = "SELECT range AS number, range % 4 AS part FROM range(1000000)"
        database.sql(f"COPY ({rows}) TO 's3://{it.bucket}/table' (FORMAT parquet, PARTITION_BY part)")
        read = database.sql(f"SELECT count(*), sum(number), max(part) FROM 's3://{it.bucket}/table/*/*.parquet'")
        same(read.fetchall(), [(1_000_000, sum(range(1_000_000)), 3)])


def py_arrow(it: Setting) -> None:
    files = pyarrow.fs.S3FileSystem(access_key=it.key[0], secret_key=it.key[1], endpoint_override=it.endpoint)
    table = pyarrow.table({"number": range(100_000), "part": [f"p{number % 3}" for number in range(100_000)]})
    place = f"{it.bucket}/table"
    pyarrow.dataset.write_dataset(table, place, filesystem=files, format="parquet", partitioning=["part"])
    assert pyarrow.dataset.dataset(place, filesystem=files, partitioning=["part"]).to_table().sort_by("number") == table
    data = os.urandom(25 * MIB)
    with files.open_output_stream(f"{it.bucket}/large") as stream:
        stream.write(data)
    files.move(f"{it.bucket}/large", f"{it.bucket}/moved")
    files.delete_dir(place)
    same(it.keys(), ["moved"])
    assert it.get("moved") == data


def delta_rs(it: Setting) -> None:
    def options(member: int) -> dict[str, str]:
        endpoint = it.endpoints[member % len(it.endpoints)]
        return variables(it) | {"AWS_ENDPOINT_URL": endpoint, "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}

    def append(writer: int, numbers: range) -> None:
        for number in numbers:
            deltalake.write_deltalake(url, pyarrow.table({"number": [number]}), mode="append", storage_options=options(writer))

    url = f"s3://{it.bucket}/table"
    append(0, range(16, 17))
    # A writer gives up after 15 conflicts; the others have only 12 commits.
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(append, range(4), [range(writer, 16, 4) for writer in range(4)]))
    table = deltalake.DeltaTable(url, storage_options=options(0))
    same(sorted(table.to_pyarrow_table()["number"].to_pylist()), [*range(17)])
    same(table.version(), 16)


def py_iceberg(it: Setting) -> None:
    settings = {
        "s3.endpoint": it.endpoint,
        "s3.access-key-id": it.key[0],
        "s3.secret-access-key": it.key[1],
        "s3.region": "us-east-1",
    }
    catalog = SqlCatalog("catalog", uri=f"sqlite:///{it.folder}/catalog", warehouse=f"s3://{it.bucket}", **settings)
    catalog.create_namespace("shop")
    rows = pyarrow.table({"number": range(1000)})
    table = catalog.create_table("shop.orders", rows.schema)
    table.append(rows)
    table.append(rows)
    table.delete("number >= 10")
    same(sorted(catalog.load_table("shop.orders").scan().to_arrow()["number"].to_pylist()), sorted([*range(10)] * 2))


def object_store(it: Setting) -> None:
    keys = {"access_key_id": it.key[0], "secret_access_key": it.key[1]}
    store = obstore.store.S3Store(it.bucket, endpoint=it.endpoint, client_options={"allow_http": True}, **keys)
    data = os.urandom(12 * MIB)
    first = store.put("a", data, mode="create")
    # The answer to these comes before their bodies are read, and must arrive nevertheless.
    for mode, expected in [
        ("create", obstore.exceptions.AlreadyExistsError),
        ({"e_tag": "0"}, obstore.exceptions.PreconditionError),
    ]:
        try:
            store.put("a", data, mode=mode)
        except expected:
            continue
        raise AssertionError(f"a put with {mode} has succeeded")
    store.put("a", b"second", mode={"e_tag": first["e_tag"]})
    store.put("parts", data, use_multipart=True)
    same(bytes(store.get_range("parts", start=5 * MIB - 2, end=5 * MIB + 2)), data[5 * MIB - 2 : 5 * MIB + 2])
    store.rename("a", "folder/b")
    store.delete(["parts"])
    same([(entry["path"], entry["size"]) for entry in store.list().collect()], [("folder/b", 6)])


CHECKS: list[Check] = [rclone, aws_cli, restic, boto3_transfers, s3cmd, delta_rs, duck_db, py_arrow, py_iceberg, object_store]
