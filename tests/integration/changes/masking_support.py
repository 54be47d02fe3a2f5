"""Helpers for the tests of schema-only and anonymized branches."""

import ctypes
import re
import struct

from harness import openapi
from harness.cluster import wait_until
from harness.control_plane import Branch
from harness.stored_segments import STORED_SEGMENT_MAGIC, decompress_segment


def rule(column, kind, text=None, database="neondb"):
    """`column` is TABLE.COLUMN or SCHEMA.TABLE.COLUMN."""
    schema, table, name = (["public"] + column.split("."))[-3:]
    fields = {"database_name": database, "schema_name": schema, "table_name": table, "column_name": name, "kind": kind}
    return fields | ({} if text is None else {"masking_value" if kind == "constant" else "masking_function": text})


def store_rules(branch, *rules):
    """Stores the rules, and the rule `keep` for each other column that needs one."""
    branch.api("PATCH", f"{branch.path}/masking_rules", {"masking_rules": list(rules)})
    kept = [{name: value for name, value in column.items() if name.endswith("_name")} | {"kind": "keep"}
            for column in branch.api("GET", f"{branch.path}/masking_columns")["columns"] if column["needs_rule"]]
    branch.api("PATCH", f"{branch.path}/masking_rules", {"masking_rules": [*rules, *kept]})


class Copy:
    """A copy of the branch `source` that has been started, in the project of the branch `into`."""

    def __init__(self, source, into=None, **fields):
        self.api, self.project = source.api, (into or source).project
        body = {"kind": "anonymized", "source_project_id": source.project_id, "source_branch_id": source.id,
                "endpoints": [{"type": "read_write"}]}
        self.response = self.api("POST", f"{self.project}/branch_copies", body | fields, wait=False)
        self.path = f"{self.project}/branch_copies/{self.response['copy']['branch_id']}"

    def get(self):
        response = self.api("GET", self.path)
        openapi.validate("GET", self.path, 200, response, closed=True)
        return response["copy"]

    def wait(self, status):
        wait_until(lambda: self.get()["status"] != "running", 300, "the end of the copy", 0.2)
        assert self.get()["status"] == status, self.get()
        return self.get()

    def branch(self):
        self.wait("finished")
        return Branch(self.api, self.response)

    def error(self):
        return self.wait("failed")["error"]["message"]


def layer_blocks(content):
    """Yields the decompressed data blocks of a layer file (docs/formats/layer_file.md)."""
    zstd, lz4 = ctypes.CDLL("libzstd.so.1"), ctypes.CDLL("liblz4.so.1")
    offset, (end,) = 128, struct.unpack_from("<Q", content, 72)
    while offset < end:
        stored, raw, codec = struct.unpack_from("<IIB", content, offset)
        payload, out = content[offset + 16:offset + 16 + stored], ctypes.create_string_buffer(raw)
        if codec == 1:
            assert lz4.LZ4_decompress_safe(payload, out, stored, raw) == raw
        elif codec == 2:
            assert zstd.ZSTD_decompress(out, ctypes.c_size_t(raw), payload, ctypes.c_size_t(stored)) == raw
        yield out.raw if codec else payload
        offset += 16 + stored


def find_markers(paths, markers):
    """Returns {marker: the files that contain it}. Layer files and stored WAL segments are decompressed. The search also
    finds a marker at the start of a value that PostgreSQL has compressed, because it allows for the control bytes of pglz."""
    patterns = {marker: re.compile(b".?".join(bytes([each]) for each in marker.encode()), re.S) for marker in markers}
    found = {marker: [] for marker in markers}
    for path in paths:
        try:
            content = path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            continue
        if content.startswith(b"LAYR"):
            content = b"".join(layer_blocks(content))
        elif content.startswith(STORED_SEGMENT_MAGIC):
            content = decompress_segment(content)
        for marker, pattern in patterns.items():
            if pattern.search(content):
                found[marker].append(path)
    return found
