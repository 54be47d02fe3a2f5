"""Converts between PostgreSQL's WAL segments and their objects in the store (docs/formats/stored_segment.md)."""

import ctypes
import struct

from harness.wal_corruption import SEGMENT, crc32c

STORED_SEGMENT_MAGIC = struct.pack("<I", 0x184D2A50)
FRAME_WAL_BYTES = 1 << 20


def _call_zstd(name, capacity, source, *arguments):
    function, out = ctypes.CDLL("libzstd.so.1")[name], ctypes.create_string_buffer(capacity)
    function.restype = ctypes.c_ssize_t
    size = function(out, ctypes.c_size_t(capacity), source, ctypes.c_size_t(len(source)), *arguments)
    assert size >= 0, f"{name} failed with error {-size}"
    return ctypes.string_at(out, size)


def decompress_segment(content):
    """Returns the segment in an object. It treats the object as an ordinary Zstandard file."""
    segment = _call_zstd("ZSTD_decompress", SEGMENT, content)
    assert len(segment) == SEGMENT
    return segment


def compress_segment(segno, segment):
    """Returns the object for a segment that is uploaded after all earlier ones."""
    frames = [_call_zstd("ZSTD_compress", 2 * FRAME_WAL_BYTES, bytes(segment[at:at + FRAME_WAL_BYTES]), 1)
              for at in range(0, SEGMENT, FRAME_WAL_BYTES)]
    fields = struct.pack("<IQQ", 1, segno, segno) + b"".join(struct.pack("<II", len(frame), crc32c(frame)) for frame in frames)
    header = STORED_SEGMENT_MAGIC + struct.pack("<I", len(fields) + 4) + fields
    return header + struct.pack("<I", crc32c(header)) + b"".join(frames)
