"""Replays each fuzzer's corpus, or searches for new inputs. tests/corpus/README.md describes both."""

import concurrent.futures
import os
import pathlib
import shutil
import subprocess
import tempfile
import time

from runner import report
from runner.builds import build, build_dir, component_of
from runner.report import CORES, ROOT

CORPUS = ROOT / "tests" / "corpus"
FINDINGS = ROOT / "build" / "fuzz_findings"
SAVED_INPUT_BYTES_MAX = 16384


def select(names=()):
    """Returns the build targets of the fuzzers, as add_component() names them."""
    fuzzers = [f"{component_of(source)}_{source.stem}" for source in sorted((ROOT / "src").rglob("*_fuzz.cc"))]
    return [fuzzer for fuzzer in fuzzers if not names or any(name in fuzzer for name in names)]


def _execute(fuzzer, *arguments):
    """Returns the arguments of report.add()."""
    begin = time.monotonic()
    command = [build_dir("asan") / "fuzz" / fuzzer, "-timeout=60", "-rss_limit_mb=2048", "-print_funcs=0",
               f"-artifact_prefix={FINDINGS}/{fuzzer}-", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", cwd=FINDINGS) as process:
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    return fuzzer, status == 0, output, usage.ru_utime + usage.ru_stime, time.monotonic() - begin


def _replay(fuzzer):
    if inputs := sorted((CORPUS / fuzzer).glob("*")):
        return _execute(fuzzer, *inputs)
    return fuzzer, False, f"It has no corpus. Run ./check --fuzz-seconds 60 --save-corpus {fuzzer}"


def _search(fuzzer, seconds, saves_corpus):
    (corpus := CORPUS / fuzzer).mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as found, tempfile.TemporaryDirectory() as minimized:
        inputs = [found, corpus, ROOT / "tests" / "compat"]  # The golden files have valid magic numbers and checksums.
        limit = [f"-max_len={SAVED_INPUT_BYTES_MAX}"] if saves_corpus else []
        result = _execute(fuzzer, f"-max_total_time={seconds}", *limit, *inputs)
        if not (saves_corpus and result[1]):
            return result
        merge = _execute(fuzzer, "-set_cover_merge=1", "-use_counters=0", *limit, minimized, *inputs)
        if not merge[1]:
            return merge
        for old in corpus.glob("[0-9a-f]" * 40):  # An input with another name was added by hand, and stays.
            old.unlink()
        for new in pathlib.Path(minimized).iterdir():
            shutil.copy(new, corpus)
        return result


def run(fuzzers, seconds=0, saves_corpus=False):
    """Searches for `seconds` with each fuzzer, or only replays its corpus if that is 0."""
    if not fuzzers:
        return
    build("asan", fuzzers)
    FINDINGS.mkdir(parents=True, exist_ok=True)
    with report.step(f"fuzzers, {seconds} s each" if seconds else "fuzzers, saved inputs"), \
            concurrent.futures.ThreadPoolExecutor(CORES) as pool:
        for result in pool.map(lambda fuzzer: _search(fuzzer, seconds, saves_corpus) if seconds else _replay(fuzzer), fuzzers):
            report.add(*result)
