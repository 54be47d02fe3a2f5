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
    also: tuple = ()  # The (file, code, switchable) of further protections, each of which would stop the attack too.

    def edits(self):
        return [self[:3], *self.also]


ATTACKS, FROZEN = "sandbox/test_attacks.py::test_", "compute/test_frozen_endpoints.py::test_"
TOKEN = ATTACKS + "a_token_opens_only_its_own_timeline_until_the_next_start[tenants]"
FALSE_AGENT = ATTACKS + "a_false_agent_does_not_harm_the_control_plane"
TERM_CHECK = "compute/agent/server/pause.cc", "run->primary()->proposer()->confirm_term(kTermCheckTimeout)", "OFF ? Status() : {}"
XACT, SIDE_EFFECTS = "common/redo/xact_record.cc", "common/redo/side_effects.cc"
LIMITS_OF_RECORDS = {
    "subtransactions": (XACT, "static_cast<size_t>(count) <= reader.remaining() / item_size", "(OFF || {})"),
    "prepared subtransactions": (XACT, "static_cast<size_t>(nsubxacts) > (left - gid_aligned_size) / sizeof(uint32_t)", "(!OFF && {})"),
    "running transactions": (SIDE_EFFECTS, "const size_t max_xids =", "{} OFF ? SIZE_MAX :"),
    "multixact members": (SIDE_EFFECTS, "static_cast<size_t>(count) > reader.remaining() / 8", "(!OFF && {})"),
    "tablespaces": (SIDE_EFFECTS, "static_cast<size_t>(count) > reader.remaining() / 4", "(!OFF && {})"),
    "distant block": ("pageserver/ingest/rel_sizes.cc", "gap <= kMaxExplicitZeros", "OFF || {}"),
    "large relation map": (SIDE_EFFECTS, "update.map.size() > kRelmapBytesMax", "!OFF && {}"),
    "dropped relations": ("pageserver/ingest/rel_sizes.cc", "forks_.find(rel) != nullptr", "OFF || {}"),
    "new pages": ("pageserver/ingest/ingest_slru.cc", "++new_pages > kNewSlruPagesMax", "!OFF && {}"),
}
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
    **{f"{record} in WAL": Protection(*edit, f"{ATTACKS}forged_wal_harms_only_its_own_branch[tenants-{record}]", "pageserver has allocated")
       for record, edit in LIMITS_OF_RECORDS.items()},
    "parts of a large commit": Protection(
        "pageserver/ingest/ingest_slru.cc", "context.view.bytes.size() > kWholeSlruRecordBytesMax", "!OFF && {}",
        ATTACKS + "a_large_commit_is_not_stored_for_each_of_its_pages[tenants]", "too long for a change of a page"),
    "depth of a response": Protection(
        "common/http/client.cc", "is_too_complex(response.body)", "!OFF && {}", FALSE_AGENT + "[tenants-nested]",
        "RemoteDisconnected|Connection(Refused|Reset)Error|-11"),
    "values in a response": Protection(
        "common/http/client.cc", "is_too_complex(response.body)", "(OFF ? is_nested_too_deeply(response.body) : {})",
        FALSE_AGENT + "[tenants-wide]", "control has allocated"),
    "types in a response": Protection(
        "control/core/computes/node_calls.cc", "notice.is_string()", "OFF || {}", FALSE_AGENT + "[tenants-false]",
        r"AssertionError: \['status'\]"),
    "size of a response": Protection(
        "common/http/client.cc", "is_trusted ? kMaxTrustedBodyBytes", "OFF || {}", FALSE_AGENT + "[tenants-endless]",
        "control has allocated"),
    "time for a response": Protection(
        "common/http/client.cc", "std::chrono::steady_clock::now() > deadline", "!OFF && {}", FALSE_AGENT + "[tenants-slow]",
        "TimeoutError"),
    "division of memory": Protection(
        "node/endpoints/local_limits.cc", "cluster.config.isolation.enabled", "!OFF && {}",
        ATTACKS + "the_memory_of_the_whole_machine_is_out_of_reach[tenants]", "FROM held"),
    "memory in use during a resize": Protection(
        "node/limits/sizing.cc", "wanted_bytes >= usage.limit_bytes", "OFF || {}",
        ATTACKS + "a_lower_maximum_waits_for_memory_that_is_in_use[tenants]", "(?s)MOVE ALL IN held.*OperationalError"),
    "resumed operations": Protection(
        "control/core/operations/engine.cc", "NamedLock::is_held(submitter_lock_name(operation.id))", "OFF || {}",
        ATTACKS + "a_resize_and_a_start_survive_a_control_plane_that_dies_at_each_step[tenants]", r"api\.finish"),
    "checkpoint before a freeze": Protection(
        "compute/agent/server/pause.cc", '"CHECKPOINT"', 'OFF ? "SELECT" : {}',
        FROZEN + "a_new_branch_has_the_asynchronous_commits_of_a_frozen_endpoint[tenants]", r"assert [123] == 4"),
    "quorum before an acknowledgement": Protection(
        "compute/vfs/preload/wal.cc", "  spin_until_flushed(header, target_seq);", "if (OFF) return usleep(100'000), 0; {}",
        FROZEN + "a_half_frozen_endpoint_acknowledges_no_commit[tenants]", "2 >= 3"),
    "stop before a reset": Protection(
        "control/core/operations/effects.cc", "case StepKind::kStopEndpoints: {", "{} if (OFF) return Status();",
        FROZEN + "a_frozen_endpoint_survives_restarts_of_all_daemons_but_not_a_reset[tenants]", "3 == 1",
        also=(("compute/agent/server/pause.cc", "spec_digest != spec_digest_", "!OFF && {}"), TERM_CHECK,
              ("control/core/computes/frozen_endpoints.cc", "assignment->timeline != to_string(endpoint.timeline)", "(!OFF && {})"),
              ("proxy/routing/endpoints.cc", "link->postgres().timeline != route.timeline", "(!OFF && {})"),
              ("proxy/routing/endpoints.cc", "link->postgres().timeline == route.timeline", "OFF || {}"))),
    "stop before another primary": Protection(
        "control/core/computes/frozen_endpoints.cc", "node::simulates_separate_machines()", "OFF || {}",
        FROZEN + "the_start_of_another_primary_stops_a_frozen_one[tenants]", "endpoint start other|assert not pid_alive"),
    "term after a thaw": Protection(
        *TERM_CHECK, FROZEN + "a_replaced_primary_serves_no_old_row_after_its_thaw[tenants]", r"assert 1 is None"),
}
# The list of the variables that reach an agent in a sandbox.
SANDBOX_VARIABLES = "src/common/process/environment.cc", b"kTuningVariables[] = {"


def test_each_protection_and_its_attack_still_exist():
    assert (ROOT / SANDBOX_VARIABLES[0]).read_bytes().count(SANDBOX_VARIABLES[1]) == 1
    for name, each in PROTECTIONS.items():
        for file, code, _ in each.edits():
            assert (ROOT / "src" / file).read_text().count(code) == 1, name
        file, function = each.test.partition("[")[0].split("::")
        assert f"def {function}(" in (ROOT / "tests/integration" / file).read_text(), name


@pytest.fixture(scope="module")
def switchable_programs():
    """The copy is kept, so that the next run compiles only what has changed."""
    copy = ROOT / "build" / "protections"
    paths = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    contents = {path: (ROOT / path).read_bytes() for path in paths.splitlines() if (ROOT / path).is_file()}
    for name, each in PROTECTIONS.items():
        is_off = f'(getenv("WITHOUT_PROTECTION") && std::string_view(getenv("WITHOUT_PROTECTION")) == "{name}")'
        for file, code, switchable in each.edits():
            replacement = switchable.replace("OFF", is_off).format(code)
            contents["src/" + file] = contents["src/" + file].replace(code.encode(), replacement.encode())
    file, code = SANDBOX_VARIABLES
    contents[file] = contents[file].replace(code, code + b'"WITHOUT_PROTECTION", "HELIUM_PASS_VARIABLES", ')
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
        env=os.environ | {"HELIUM_TEST_BIN": str(switchable_programs), "WITHOUT_PROTECTION": name,
                          "HELIUM_PASS_VARIABLES": "WITHOUT_PROTECTION"})
    if "1 skipped" in result.stdout:
        pytest.skip("this machine cannot run the attack")
    print(result.stdout)
    assert re.search(PROTECTIONS[name].failure, result.stdout.partition("= FAILURES =")[2]), result.stdout
