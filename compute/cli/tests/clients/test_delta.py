"""Tables that `deltalake` writes give the rows that it reads."""

import datetime
import decimal
import json
import re
import shutil
import struct
import uuid
import zlib

import pyarrow as pa
import pyarrow.parquet as pq
from deltalake import DeltaTable, write_deltalake

from .fixtures import Case

TABLE = "--table=t=d"


def people(ids, **more):
    return pa.table({"id": list(ids), "Town": [["York", "St Ives/é", None][id % 3] for id in ids], **more})


def z85(data):
    letters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
    words = struct.unpack(f">{len(data) // 4}I", data)
    return "".join(letters[word // 85**power % 85] for word in words for power in range(4, -1, -1))


def deletion_vector(rows):
    """A 64-bit Roaring bitmap with one array container, after the magic number of Delta's protocol."""
    return struct.pack(f"<IQIIIHHI{len(rows)}H", 1681511377, 1, 0, 12346, 1, 0, len(rows) - 1, 16, *rows)


class Delta(Case):
    def setUp(self):
        super().setUp()
        self.path = self.folder / "d"

    def assert_as_writer(self, version=None):
        flags = [] if version is None else [f"--read=version={version}"]
        done = self.compute("sql", "SELECT * FROM t ORDER BY id", TABLE, "--output=out.parquet", *flags)
        self.assertEqual(done.returncode, 0, done.stderr)
        expected = DeltaTable(self.path, version=version).to_pyarrow_table(engine="datafusion").to_pylist()
        rows = pq.read_table(self.folder / "out.parquet").to_pylist()
        (self.folder / "out.parquet").unlink()
        self.assertEqual(rows, sorted(expected, key=lambda row: row["id"]))

    def commit(self, *actions):
        version = len(list(self.path.glob("_delta_log/*.json")))
        (self.path / f"_delta_log/{version:020}.json").write_text("\n".join(map(json.dumps, actions)))

    def first_action(self, kind):
        lines = (self.path / f"_delta_log/{0:020}.json").read_text().splitlines()
        return next(action[kind] for action in map(json.loads, lines) if kind in action)

    def first_file(self):
        return self.first_action("add")

    def test_every_version_has_its_writers_rows(self):
        write_deltalake(self.path, people(range(30)), partition_by=["Town"])
        DeltaTable(self.path).delete("id % 4 = 0")
        write_deltalake(self.path, people([40, 41], score=[1.5, None]), mode="append", schema_mode="merge")
        DeltaTable(self.path).update({"score": "id * 2.0"}, predicate="id < 10")
        DeltaTable(self.path).create_checkpoint()
        DeltaTable(self.path).optimize.compact()
        write_deltalake(self.path, pa.table({"id": ["x"], "Town": ["Ely"]}), mode="overwrite", schema_mode="overwrite")
        for version in range(DeltaTable(self.path).version() + 1):
            with self.subTest(version):
                self.assert_as_writer(version)
        # No file has a partition column, and the older files lack the new column.
        self.assertEqual(self.value("SELECT count(town) FROM t", TABLE, "--read=version=2"), 15)
        self.assertEqual(self.value("SELECT count(*) - count(score) FROM t", TABLE, "--read=version=2"), 23)
        DeltaTable(self.path).delete()
        self.assert_as_writer()
        self.assert_refused("at version 99", "SELECT * FROM t", TABLE, "--read=version=99")
        create = "CREATE EXTERNAL TABLE u STORED AS DELTA LOCATION 'd' OPTIONS ('version' '1'); "
        self.assertEqual(self.value(create + "SELECT count(town) FROM u"), 14)
        self.assertIn("d: Delta Lake", self.compute("schema", "d").stdout)

    def test_types(self):
        moment = datetime.datetime(2026, 3, 14, 1, 2, 3, 456789, tzinfo=datetime.UTC)
        write_deltalake(self.path, pa.table({
            "id": [1, 2], "price": [decimal.Decimal("1.10"), None], "day": [moment.date(), None],
            "at": [moment, None], "local": [moment.replace(tzinfo=None), None], "bytes": [b"\xff", None],
            "list": [[1, None], []], "struct": [{"a": {"b": "x"}}, None],
            "map": pa.array([[("k", 1)], None], pa.map_(pa.string(), pa.int64())),
        }), partition_by=["day"])
        self.assert_as_writer()
        self.assertEqual(self.value("SELECT count(*) FROM t WHERE \"at\" > '2026-03-14T01:02:03.4567Z'", TABLE), 1)

    def test_the_times_of_spark_keep_their_years(self):
        moments = [datetime.datetime(year, 12, 31, tzinfo=datetime.UTC) for year in (1, 2026, 9999)]
        rows = pa.table({"id": [1, 2, 3], "at": moments, "nested": [{"at": [moment]} for moment in moments]})
        write_deltalake(self.path, rows)
        file = self.first_file()
        pq.write_table(rows, self.path / "spark.parquet", use_deprecated_int96_timestamps=True, row_group_size=2)
        added = file | {"path": "spark.parquet", "size": (self.path / "spark.parquet").stat().st_size}
        self.commit({"remove": {"path": file["path"], "dataChange": True}}, {"add": added})
        query = """SELECT CAST(date_part('year', "at") AS INT) AS a, "at" = nested['at'][1] AS b FROM t ORDER BY id"""
        self.assertEqual(self.rows(query, TABLE), [{"a": moment.year, "b": True} for moment in moments])

    def test_a_struct_whose_fields_are_all_newer_than_a_file_is_refused(self):
        for shape in lambda it: it, lambda it: [it, None], lambda it: {"x": 1, "y": it}:
            with self.subTest(shape("struct")):
                shutil.rmtree(self.path, ignore_errors=True)
                write_deltalake(self.path, pa.table({"id": [1], "s": [shape({"a": 1})]}))
                newer = pa.table({"id": [2], "s": [shape({"a": 1, "b": 2})]})
                write_deltalake(self.path, newer, mode="append", schema_mode="merge")
                self.assert_as_writer()
                metadata = self.first_action("metaData")
                self.commit({"metaData": metadata | {"schemaString": metadata["schemaString"].replace('"a"', '"b"')}})
                self.assert_refused("a struct in the column s", "SELECT * FROM t", TABLE)
                self.assertEqual(self.value("SELECT sum(id) FROM t", TABLE), 3)

    def test_a_file_whose_size_is_not_logged_is_read(self):
        write_deltalake(self.path, people([1, 2]))
        self.commit({"add": self.first_file() | {"size": 0}})
        self.assertEqual(self.value("SELECT sum(id) FROM t", TABLE), 3)

    def test_conditions_skip_files(self):
        for first in 0, 30:
            write_deltalake(self.path, people(range(first, first + 30)), partition_by=["Town"], mode="append")
        for condition, files, rows in [
            ("id >= 30", 3, 30), ("town = 'St Ives/é'", 2, 20), ("town = 'York' AND id IN (3, 6)", 1, 2),
            ("id < 0 OR town IS NULL", 6, 20), ("id > 60", 0, 0),
        ]:
            with self.subTest(condition):
                query = f"SELECT count(*) FROM t WHERE {condition}"
                self.assertEqual(int(re.search(r"of (\d+) files", str(self.rows(f"EXPLAIN {query}", TABLE)))[1]), files)
                self.assertEqual(self.value(query, TABLE), rows)

    def test_deletion_vectors_remove_rows(self):
        """`deltalake` rewrites files to delete rows, so the vector is written here, as Spark would."""
        write_deltalake(self.path, people(range(5000)), configuration={"delta.enableDeletionVectors": "true"})
        file, deleted = self.first_file(), [0, 1500, 3000]
        vector = deletion_vector(deleted)
        stored = b"\x01" + struct.pack(">I", len(vector)) + vector + struct.pack(">I", zlib.crc32(vector))
        (self.path / "deletion_vector_00000000-0000-0000-0000-000000000000.bin").write_bytes(stored)
        descriptor = {
            "storageType": "u", "pathOrInlineDv": z85(bytes(16)), "offset": 1, "sizeInBytes": len(vector), "cardinality": 3,
        }
        self.commit({"remove": {"path": file["path"], "dataChange": True}}, {"add": file | {"deletionVector": descriptor}})
        self.assertEqual(
            self.rows("SELECT count(*) AS n, sum(id) AS s FROM t", TABLE), [{"n": 4997, "s": sum(range(5000)) - 4500}]
        )
        self.assertEqual(self.value("SELECT count(*) FROM t", TABLE), 4997)

        (self.folder / "outside.bin").write_bytes(stored)
        outside = descriptor | {"storageType": "p", "pathOrInlineDv": f"file://{self.folder}/outside.bin"}
        removal = {"path": file["path"], "dataChange": True, "deletionVector": descriptor}
        self.commit({"remove": removal}, {"add": file | {"deletionVector": outside}})
        self.assert_refused("outside the table's folder", "SELECT * FROM t", TABLE)

        (self.path / "link.bin").symlink_to(self.folder / "outside.bin")
        linked = outside | {"pathOrInlineDv": f"file://{self.path}/link.bin/"}
        self.commit({"remove": removal | {"deletionVector": outside}}, {"add": file | {"deletionVector": linked}})
        self.assert_refused("outside the table's folder", "SELECT * FROM t", TABLE)

    def test_a_sidecar_that_is_elsewhere_is_refused(self):
        write_deltalake(self.path, people([1]))
        DeltaTable(self.path).create_checkpoint()
        log = self.path / "_delta_log"
        sidecar = self.folder / "sidecar.parquet"
        shutil.move(log / f"{0:020}.checkpoint.parquet", sidecar)
        (log / "_last_checkpoint").unlink()
        actions = [*map(json.loads, (log / f"{0:020}.json").read_text().splitlines())]
        features = {"readerFeatures": ["v2Checkpoint"], "writerFeatures": ["v2Checkpoint"]}
        (log / f"{0:020}.checkpoint.{uuid.UUID(int=1)}.json").write_text("\n".join(map(json.dumps, [
            {"checkpointMetadata": {"version": 0}},
            {"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}},
            next(action for action in actions if "metaData" in action),
            {"sidecar": {"path": sidecar.as_uri(), "sizeInBytes": sidecar.stat().st_size, "modificationTime": 0}},
        ])))
        self.assert_refused("outside the table's folder", "SELECT * FROM t", TABLE)

    def test_an_unknown_feature_is_refused_by_name(self):
        write_deltalake(self.path, people([1]))
        features = {"readerFeatures": ["futureFeature"], "writerFeatures": ["futureFeature"]}
        self.commit({"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}})
        self.assert_refused("futureFeature", "SELECT * FROM t", TABLE)
        self.assertEqual(self.value("SELECT count(*) FROM t", TABLE, "--read=version=0"), 1)
        features = {"readerFeatures": ["catalogManaged"], "writerFeatures": ["catalogManaged", "inCommitTimestamp"]}
        metadata = self.first_action("metaData") | {"configuration": {"delta.enableInCommitTimestamps": "true"}}
        self.commit({"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}}, {"metaData": metadata})
        self.assert_refused("only its catalog knows", "SELECT * FROM t", TABLE)

    def test_files_that_are_elsewhere_or_gone_are_errors(self):
        write_deltalake(self.path, people([1]))
        file = self.first_file()
        shutil.move(self.path / file["path"], self.folder / "moved.parquet")
        before = file["path"]
        for path in f"s3://other{self.path}/{before}", "../moved.parquet", f"file://{self.folder}/moved.parquet":
            self.commit({"remove": {"path": before, "dataChange": True}}, {"add": file | {"path": path}})
            self.assert_refused("outside the table's folder", "SELECT * FROM t", TABLE)
            before = path
        self.assert_refused(file["path"], "SELECT * FROM t", TABLE, "--read=version=0")
        self.assert_refused("has no versions", "SELECT * FROM t", "--table=t=moved.parquet", "--read=version=0")

    def test_links_do_not_lead_out_of_the_folder(self):
        write_deltalake(self.path, people([1]))
        (self.folder / "link").symlink_to(self.path)
        self.assertEqual(self.value("SELECT id FROM t", "--table=t=link"), 1)
        for name in self.first_file()["path"], "_delta_log":
            with self.subTest(name):
                moved = (self.path / name).rename(self.folder / "moved")
                (self.path / name).symlink_to(moved)
                self.assert_refused("outside the table's folder", "SELECT * FROM t", TABLE)
                (self.path / name).unlink()
                moved.rename(self.path / name)

    def test_settings_that_the_kernel_ignores_are_refused_by_name(self):
        write_deltalake(self.path, people([1]))
        metadata = self.first_action("metaData")
        for cause, change in [
            ("mode is future", {"configuration": {"delta.columnMapping.mode": "future"}}),
            ("mode is name", {"configuration": {"delta.columnMapping.mode": "name"}}),
            ("format orc", {"format": {"provider": "orc", "options": {}}}),
        ]:
            with self.subTest(cause):
                self.commit({"metaData": metadata | change})
                self.assert_refused(cause, "SELECT * FROM t", TABLE)
        self.commit({"metaData": metadata}, *({"add": self.first_file() | {"path": name, "size": 2**63 - 1}} for name in "abc"))
        self.assert_refused("impossible sizes", "SELECT * FROM t", TABLE)
