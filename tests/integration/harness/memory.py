"""The memory that a process uses."""

import pathlib
import re


def _megabytes(pid, field):
    return int(re.search(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) >> 10


def resident_megabytes(pid):
    return _megabytes(pid, "VmRSS")


def peak_megabytes(pid):
    return _megabytes(pid, "VmHWM")
