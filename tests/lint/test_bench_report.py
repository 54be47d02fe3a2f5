"""Checks how bench/report turns the results of benchmarks into a page. It runs no benchmark."""

import os
import runpy

import pytest

from sources import ROOT


def test_the_page_shows_missed_targets_and_failed_benchmarks(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(ROOT / "bench")
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "bench"))
    report = runpy.run_path(str(ROOT / "bench/report"))
    assert [command for _, command, _ in report["SECTIONS"] if not os.access(ROOT / command.split()[0], os.X_OK)] == []
    script = tmp_path / "benchmark.py"
    script.write_text("from figures import record\nrecord('a', 0.5, at_least=0.9)\nrecord('b', 1200, 'ms', at_most=2000)\n"
                      "record('c', 1, at_most=0)\nrecord('d', 2, detail='x')\nraise SystemExit(1)")
    page = report["render"]({}, {("Heading", "command", ""): report["run_section"](f"/usr/bin/python3 {script}", tmp_path)})
    assert "It met 1 of 3 targets" in page and "This benchmark failed" in page
    assert page.splitlines()[-4:] == ["| a | 0.5 | ≥ 0.9 | **missed** |", "| b | 1,200 ms | ≤ 2,000 ms | met |",
                                      "| c | 1 | ≤ 0 | **missed** |", "| d | 2 (x) |  |  |"]


def test_an_interrupted_run_leaves_its_page_and_is_resumed(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(ROOT / "bench")
    main, commands = runpy.run_path(str(ROOT / "bench/report"))["main"], []
    report, page = main.__globals__, tmp_path / "page.md"

    def run_section(command, _programs):
        commands.append(command)
        if len(commands) == 3:
            raise KeyboardInterrupt
        return [report["figures"].Figure(f"call {len(commands)}", 1)], len(commands) != 1

    report.update(PAGE=page, SAVED_RUN=tmp_path / "run.json", SECTIONS=[(name, name, "") for name in "abc"],
                  run_section=run_section, describe_run=lambda _: {"Commit": "1"})
    monkeypatch.setenv("HELIUM_TEST_BIN", str(tmp_path))
    for name in ("os.geteuid", "os.sync", "subprocess.run", "signal.signal"):
        monkeypatch.setattr(name, lambda *_, **__: 0)
    monkeypatch.setattr("sys.argv", ["report"])
    with pytest.raises(KeyboardInterrupt):
        main()
    assert "call 2" in page.read_text()
    monkeypatch.setattr("sys.argv", ["report", "--resume"])
    main()
    assert commands == list("abcac") and "call 2" in page.read_text() and "failed" not in page.read_text()
