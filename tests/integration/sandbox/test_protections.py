"""Shows that attacks succeed without the protections that no setting switches off.

The tests build a copy of the sources in which a variable disables one protection. They then run the test of the attack,
which must fail at the expected place. The real programs have no such switch."""

import os
import re
import subprocess
import sys
import typing

import pytest

from harness.cluster import ROOT


class Protection(typing.NamedTuple):
    file: str
    code: str
    switchable: str  # Replaces `code`, for which {} stands. OFF is true if the protection is disabled.
    test: str
    failure: str  # A regular expression for the report of the failed test.


ATTACKS, FROZEN = "sandbox/test_attacks.py::test_", "compute/test_frozen_endpoints.py::test_"
TOKEN = ATTACKS + "a_token_opens_only_its_own_timeline_until_the_next_start[tenants]"
FALSE_AGENT = ATTACKS + "a_false_agent_does_not_harm_the_control_plane"
PROTECTIONS = {
    "timeline of a token": Protection(
        "common/auth/claims.cc", "timeline == claims.timeline", "OFF || {}", TOKEN, r"assert opens\(neighbour"),
    "old token at a safekeeper": Protection(
        "safekeeper/server/pg_server.cc", "timeline.current_term() >= owned_terms_.end", "!OFF && {}", TOKEN, "the end of the token"),
    "old token at a pageserver": Protection(
        "pageserver/server/page_service_server.cc", "timeline->fence().latest_term() > hello.term", "!OFF && {}", TOKEN,
        "the end of the token"),
    "timeline of a peer": Protection(
        "compute/agent/sandbox/gateway.cc", "peer->timeline == spec_.timeline", "(OFF || {})",
        ATTACKS + "files_and_processes_of_others_are_out_of_reach[tenants]", r"assert not \['postgres ep-.*'agent ep-"),
    "counts in WAL records": Protection(
        "common/redo/xact_record.cc", "static_cast<size_t>(count) <= reader.remaining() / item_size", "(OFF || {})",
        ATTACKS + "forged_wal_harms_only_its_own_branch[tenants-subtransactions]", "pageserver has allocated"),
    "depth of a response": Protection(
        "common/http/client.cc", "is_too_complex(response.body)", "!OFF && {}", FALSE_AGENT + "[tenants-nested]",
        "RemoteDisconnected|Connection(Refused|Reset)Error|-11"),
    "size of a response": Protection(
        "common/http/client.cc", "is_trusted ? kMaxTrustedBodyBytes", "OFF || {}", FALSE_AGENT + "[tenants-endless]",
        "control has allocated"),
    "time for a response": Protection(
        "common/http/client.cc", "std::chrono::steady_clock::now() > deadline", "!OFF && {}", FALSE_AGENT + "[tenants-slow]",
        "TimeoutError"),
    "division of memory": Protection(
        "control/core/units/local_limits.cc", "cluster.config.isolation.enabled", "!OFF && {}",
        ATTACKS + "the_memory_of_the_whole_machine_is_out_of_reach[tenants]", "FROM held"),
    "resumed operations": Protection(
        "control/core/operations/engine.cc", "state::WorkLock::is_held(cluster, submitter_lock_name(operation.id))", "OFF || {}",
        ATTACKS + "a_resize_and_a_start_survive_a_control_plane_that_dies_at_each_step[tenants]", r"api\.finish"),
    "checkpoint before a freeze": Protection(
        "compute/agent/server/pause.cc", '"CHECKPOINT"', 'OFF ? "SELECT" : {}',
        FROZEN + "a_new_branch_has_the_asynchronous_commits_of_a_frozen_endpoint[tenants]", r"assert [123] == 4"),
    "stop before another primary": Protection(
        "control/core/frozen/frozen_endpoints.cc", "simulates_separate_machines()", "OFF || {}",
        FROZEN + "the_start_of_another_primary_stops_a_frozen_one[tenants]", "endpoint start other|assert not pid_alive"),
    "term after a thaw": Protection(
        "compute/agent/server/pause.cc", "run->primary()->proposer()->confirm_term(kTermCheckTimeout)", "OFF ? Status() : {}",
        FROZEN + "a_replaced_primary_serves_no_old_row_after_its_thaw[tenants]", r"assert 1 is None"),
}


def test_each_protection_and_its_attack_still_exist():
    for name, each in PROTECTIONS.items():
        assert (ROOT / "src" / each.file).read_text().count(each.code) == 1, name
        file, function = each.test.partition("[")[0].split("::")
        assert f"def {function}(" in (ROOT / "tests/integration" / file).read_text(), name


@pytest.fixture(scope="module")
def switchable_programs():
    """The copy is kept, so that the next run compiles only what has changed."""
    copy = ROOT / "build" / "protections"
    paths = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    contents = {path: (ROOT / path).read_bytes() for path in paths.splitlines() if (ROOT / path).is_file()}
    for name, each in PROTECTIONS.items():
        is_off = f'(getenv("HELIUM_WITHOUT") && std::string_view(getenv("HELIUM_WITHOUT")) == "{name}")'
        code = each.switchable.replace("OFF", is_off).format(each.code)
        contents["src/" + each.file] = contents["src/" + each.file].replace(each.code.encode(), code.encode())
    supervisor = "src/compute/agent/sandbox/supervisor.cc"  # It lists the variables that reach an agent in a sandbox.
    contents[supervisor] = contents[supervisor].replace(b'"HELIUM_LOG",', b'"HELIUM_LOG", "HELIUM_WITHOUT",')
    for source in copy.glob("src/**/*.cc"):
        if str(source.relative_to(copy)) not in contents:
            source.unlink()
    for path, content in contents.items():
        if not (target := copy / path).exists() or target.read_bytes() != content:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(content)
            target.chmod((ROOT / path).stat().st_mode)
    subprocess.run([copy / "scripts/build", "release", "programs"], check=True)
    return copy / "build" / "bin"


@pytest.mark.long
@pytest.mark.parametrize("name", PROTECTIONS)
def test_an_attack_succeeds_without_its_protection(cgroup, switchable_programs, name):
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--tb=short", "--show-capture=no", "-m", "long or not long", "-p", "no:cacheprovider",
         "tests/integration/" + PROTECTIONS[name].test], cwd=ROOT, stdout=subprocess.PIPE, text=True,
        env=os.environ | {"HELIUM_TEST_BIN": str(switchable_programs), "HELIUM_WITHOUT": name})
    if "1 skipped" in result.stdout:
        pytest.skip("this machine cannot run the attack")
    print(result.stdout)
    assert re.search(PROTECTIONS[name].failure, result.stdout.partition("= FAILURES =")[2]), result.stdout
