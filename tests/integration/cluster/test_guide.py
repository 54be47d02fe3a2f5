"""Runs the guide docs/operations/several-machines.md on simulated hosts, and scripts/demo_cluster."""

import importlib.util
import re
import shutil
import subprocess

import pytest

from harness.cluster import BIN, PG_BIN, ROOT
from harness.nodes import virtual_hosts
from s3_server import S3Server

pytestmark = pytest.mark.long

PRELUDE = """set -euo pipefail
eventually() { for _ in $(seq 240); do "$@" && return; sleep 0.5; done; return 1; }
lists() { helium node list | tr -s ' \\n' ' ' | grep -E "$1" >/dev/null; }
"""


def load_guide_parser():
    spec = importlib.util.spec_from_file_location("guide_parser", ROOT / "tests/integration/docs/test_guides.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_the_guide(network):
    """A block begins with "# On a" or "# On a, b and c". A hidden command may also be "copy FROM TO FILE" or "crash HOST"."""
    guides = load_guide_parser()
    hosts = {name: network.add_host(name) for name in "abcde"}
    with S3Server(host=network.address) as s3:
        variables = f"S3_ENDPOINT={s3.endpoint} KEY_ID={s3.key_id} SECRET={s3.secret} PATH={PG_BIN}:$PATH\n"
        for step in guides.parse(guides.SEVERAL_MACHINES.read_text()):
            match step.script.split():
                case ["copy", source, target, name]:
                    shutil.copy(hosts[source].disk / name, hosts[target].disk)
                case ["crash", name]:
                    hosts[name].crash()
                case _:
                    for name in re.findall(r"\b[a-e]\b", re.match("# On (.*)", step.script)[1]):
                        output = hosts[name].run("bash", "-c", PRELUDE + variables + step.script, timeout=300).stdout
                        assert step.output is None or guides.matches(step.output, output), f"line {step.line}:\n{output}"


def test_the_demo_fails_over():
    """Types the guide's lines that begin with the demo's prompt, and compares the output of each."""
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    guides = load_guide_parser()
    session = re.findall(r"^demo> (.*\n)((?:(?!demo> |```).*\n)*)", guides.SEVERAL_MACHINES.read_text(), re.M)
    assert "crash a\n" in dict(session)
    result = subprocess.run([ROOT / "scripts/demo_cluster", "--programs", BIN], input="".join(command for command, _ in session),
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=400)
    assert result.returncode == 0, result.stdout
    for (command, expected), output in zip(session, result.stdout.split("demo> ")[1:], strict=True):
        assert guides.matches(expected, output), command + result.stdout
