"""A connection that sends any call of Kafka in any version, by the definitions in the jar of `kafka-clients`.

A struct is a dictionary with Kafka's field names. A field that a request omits has its default. Tagged fields are
neither sent nor read.
"""

import functools
import io
import json
import pathlib
import re
import socket
import struct
import zipfile
from typing import Any

from proof.clients.processes import require

Struct = dict[str, Any]

NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
EMPTY = {"string": "", "bytes": b"", "records": b"", "uuid": bytes(16)}
TIMEOUT_SECONDS = 120


@functools.cache
def definition(jars: pathlib.Path, name: str) -> Any:
    source = zipfile.Path(next(jars.glob("kafka-clients-*.jar")), f"common/message/{name}.json").read_text()
    return json.loads(re.sub(r"(?m)^\s*//.*$", "", source))


def versions(text: str) -> range:
    """Parses `3`, `3-5`, `3+` or `none`."""
    if text == "none":
        return range(0)
    ends = text.replace("+", "-32767").split("-")
    return range(int(ends[0]), int(ends[-1]) + 1)


def default(field: Struct) -> Any:
    given = str(field.get("default", "")).lower()
    if given:
        return int(given, 16) if given.startswith("0x") else json.loads(given)
    return [] if field["type"].startswith("[]") else EMPTY.get(field["type"], 0)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | read_varint(source) << 7


class Codec:
    """Encodes and decodes one version of one message."""

    def __init__(self, message: Struct, version: int) -> None:
        self.message = message
        self.version = version
        self.is_flexible = version in versions(message["flexibleVersions"])
        self.no_tags = b"\0" if self.is_flexible else b""

    def fields(self, field: Struct, kind: str) -> list[Struct]:
        owner = field if "fields" in field else next(it for it in self.message["commonStructs"] if it["name"] == kind)
        return [it for it in owner["fields"] if "tag" not in it and self.version in versions(it["versions"])]

    def encode(self, field: Struct, kind: str, value: Any) -> bytes:
        if kind in NUMBERS:
            return struct.pack(NUMBERS[kind], value)
        if kind == "uuid":
            return bytes(value)
        if kind in EMPTY or kind.startswith("[]"):
            items = value.encode() if isinstance(value, str) else value
            count = -1 if items is None else len(items)
            head = varint(count + 1) if self.is_flexible else struct.pack(">h" if kind == "string" else ">i", count)
            if kind in EMPTY:
                return head + bytes(items or b"")
            return head + b"".join(self.encode(field, kind[2:], item) for item in items or [])
        if value is None:
            return b"\xff"
        head = b"\1" if kind == field["type"] and "nullableVersions" in field else b""
        parts = (self.encode(it, it["type"], value.get(it["name"], default(it))) for it in self.fields(field, kind))
        return head + b"".join(parts) + self.no_tags

    def decode(self, field: Struct, kind: str, source: io.BytesIO) -> Any:
        if kind in NUMBERS:
            return struct.unpack(NUMBERS[kind], source.read(struct.calcsize(NUMBERS[kind])))[0]
        if kind == "uuid":
            return source.read(16)
        if kind in EMPTY or kind.startswith("[]"):
            prefix = "int16" if kind == "string" else "int32"
            count = read_varint(source) - 1 if self.is_flexible else self.decode(field, prefix, source)
            if count < 0:
                return None
            if kind in EMPTY:
                return source.read(count).decode() if kind == "string" else source.read(count)
            return [self.decode(field, kind[2:], source) for _ in range(count)]
        if kind == field["type"] and "nullableVersions" in field and self.decode(field, "int8", source) < 0:
            return None
        value = {it["name"]: self.decode(it, it["type"], source) for it in self.fields(field, kind)}
        self.skip_tags(source)
        return value

    def skip_tags(self, source: io.BytesIO) -> None:
        for _ in range(read_varint(source) if self.is_flexible else 0):
            read_varint(source)
            source.read(read_varint(source))


class Connection:
    def __init__(self, jars: pathlib.Path, port: int) -> None:
        self.jars = jars
        self.link = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.input = self.link.makefile("rb")

    def call(self, name: str, version: int, request: Struct) -> Any:
        codec = Codec(definition(self.jars, f"{name}Request"), version)
        frame = struct.pack(">hhih", codec.message["apiKey"], version, 0, 0) + codec.no_tags
        frame += codec.encode(codec.message, name, request)
        self.link.sendall(struct.pack(">i", len(frame)) + frame)
        length = self.input.read(4)
        require(length, f"the connection is closed after {name} {version} {request}")
        source = io.BytesIO(self.input.read(int.from_bytes(length, "big"))[4:])
        codec = Codec(definition(self.jars, f"{name}Response"), version)
        if name != "ApiVersions":
            codec.skip_tags(source)
        response = codec.decode(codec.message, name, source)
        require(not source.read(), f"bytes follow the response to {name} {version}")
        return response
