"""`helium timeline import` imports a stock cluster in any state and format completely, or fails and leaves nothing."""

import concurrent.futures
import json
import os
import re
import signal
import subprocess
import tarfile

import pytest

from harness import failpoints
from harness.cluster import PG_DISTRIB_DIR, Cluster, parse_lsn, wait_until
from harness.stock_server import StockServer, amcheck, check_filled, each_version_only_15_by_default, fill, location
from test_export import export
from test_tour import ordinary_user  # noqa: F401

SETTINGS = {"max_prepared_transactions": 2, "track_commit_timestamp": "on"}


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])


def new_source(cluster, version=15, *initdb_options, **settings):
    return StockServer(cluster.dir.parent / "source", cluster.first_port + 36, version, "postgres", **settings).initdb(*initdb_options)


def imported(cluster, name, *source, **settings):
    """Imports a branch and returns a running endpoint on it. Its `output` is the command's output."""
    output = cluster.helium("timeline", "import", "--branch-name", name, *map(str, source), timeout=900)
    endpoint = cluster.endpoint(name, settings=settings)
    endpoint.import_output = output
    return endpoint


def check_complete(endpoint):
    """Checks the imported data and returns the number of pgbench transactions in it."""
    imported_transactions = endpoint.check_pgbench_sums()
    check_filled(endpoint)
    endpoint.tool("pgbench", "-n", "-t", "20")
    endpoint.restart("immediate")
    assert endpoint.check_pgbench_sums() == imported_transactions + 20
    assert endpoint.value("SELECT count(*) FROM pg_prepared_xacts") == 0
    amcheck(endpoint)
    endpoint.cluster.helium("verify", endpoint.name)
    endpoint.stop()
    return imported_transactions


def fingerprint(*directories):
    return {path: path.lstat().st_ctime_ns for directory in directories for path in [directory, *directory.rglob("*")]}


def check_nothing_is_left(cluster):
    named = json.loads(cluster.helium("timeline", "list", "--json"))
    stored = cluster.pageserver("GET", f"/v1/tenant/{cluster.tenant_id}/timeline")
    assert {each["timeline_id"] for each in named} == {each["timeline_id"] for each in stored}
    assert not list(cluster.repo.glob("imports/*"))
    assert not list(cluster.repo.glob("pageserver_1/tenants/*/timelines/*.partial"))


def refusal(cluster, source, option="--from"):
    error_text = cluster.expect_error("timeline", "import", option, str(source))
    check_nothing_is_left(cluster)
    return error_text


@each_version_only_15_by_default
def test_import_from_a_busy_server_its_tar_files_and_its_directory(cluster, temp_dir, version):
    with new_source(cluster, version, "--data-checksums", **SETTINGS) as source:
        source.pgbench_init(1)
        fill(source, location(temp_dir / "far"))
        source.sql("CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH (connect = false)")
        source.sql("ALTER SUBSCRIPTION s ENABLE")
        source.sql("ALTER SYSTEM SET shared_preload_libraries = not_on_this_machine")
        assert "or use --from-server" in refusal(cluster, source.data)

        load = source.start_pgbench(600, 2, "-R", "100")
        before = wait_until(lambda: source.value("SELECT count(*) FROM pgbench_history"))
        live = imported(cluster, "live", "--from-server", source.dsn(), **SETTINGS)
        if version <= 15:  # the versions that our pg_basebackup supports
            source.tool("pg_basebackup", "-D", temp_dir / "tars", "-Ft", "-Z1", "-c", "fast", "--no-sync")
        load.stop()
        wait_until(lambda: source.sql("SELECT slot_name FROM pg_replication_slots") == [("kept",)])
        wait_until(lambda: source.value("SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'pgbench'"))
        after = source.check_pgbench_sums()
        source.stop()

    for name in ("postgresql.conf", "pg_hba.conf"):  # as on Debian
        (source.data / name).unlink()
    untouched = fingerprint(source.data, temp_dir / "far")
    assert "Subscription 's'" in live.import_output and "Unlogged" in live.import_output
    assert live.value("SELECT subenabled FROM pg_subscription") is False
    assert live.value("SELECT pg_tablespace_location(max(oid)) FROM pg_tablespace") == str(temp_dir / "far")
    assert before <= check_complete(live) <= after
    if version <= 15:
        assert before <= check_complete(imported(cluster, "tars", "--from", temp_dir / "tars" / "base.tar.gz", **SETTINGS)) <= after
    assert check_complete(imported(cluster, "stopped", "--from", source.data, **SETTINGS)) == after
    assert fingerprint(source.data, temp_dir / "far") == untouched
    check_nothing_is_left(cluster)


def test_damaged_sources_and_imports_that_would_modify_the_source_are_refused(cluster, temp_dir):
    with new_source(cluster, 15, "--data-checksums") as source:
        source.sql("CREATE TABLE t AS SELECT 'a needle' AS x")
        table = source.data / source.value("SELECT pg_relation_filepath('t')")
        source.sql(f"CREATE TABLESPACE far LOCATION '{location(temp_dir / 'far')}'")
    assert "recovery would write into" in refusal(cluster, source.data)
    tars = temp_dir / "tars"
    with source:
        source.tool("pg_basebackup", "-D", tars, "-Ft", "-X", "none", "-c", "fast", "--no-sync")
        table.write_bytes(table.read_bytes().replace(b"a needle", b"a noodle"))
        assert "checksum verification failure" in cluster.run("timeline", "import", "--from-server", source.dsn(), check=False).stderr
        source.stop()
    assert "wrong checksum" in refusal(cluster, source.data)
    assert "-X stream" in refusal(cluster, tars)
    (tars / "base.tar").write_bytes((tars / "base.tar").read_bytes().replace(b"a needle", b"a noodle"))
    assert "does not match backup_manifest" in refusal(cluster, tars)
    (tars / "backup_manifest").write_bytes(b"")
    assert "backup_manifest is incomplete" in refusal(cluster, tars)
    next(tars.glob("1*.tar")).unlink()
    assert "files of tablespace" in refusal(cluster, tars)
    (source.data / "global" / "1").symlink_to("/etc/passwd")
    assert "not a regular file" in refusal(cluster, source.data)
    (source.data / "PG_VERSION").write_text("13\n")
    assert "pg_upgrade" in refusal(cluster, source.data)
    assert "data_directory" in refusal(cluster, temp_dir)
    assert "secret" not in refusal(cluster, source.dsn() + " password=secret", "--from-server")
    assert "connection string" in refusal(cluster, "localhost", "--from-server")

    def tar_of(*members, cut=None):
        with tarfile.open(temp_dir / "bad.tar", "w") as tar:
            for name, kind in members:
                member = tarfile.TarInfo(name)
                member.type, member.linkname = kind, "" if kind == tarfile.REGTYPE else str(temp_dir)
                tar.addfile(member)
        if cut:
            os.truncate(temp_dir / "bad.tar", cut)
        return refusal(cluster, temp_dir / "bad.tar")

    for name in (str(temp_dir / "planted"), "base/" + "../" * 7 + "planted"):
        assert "not a path inside" in tar_of((name, tarfile.REGTYPE))
    for kind in (tarfile.SYMTYPE, tarfile.LNKTYPE, tarfile.CHRTYPE):
        assert "not a regular file" in tar_of(("base", kind), ("base/planted", tarfile.REGTYPE))
    assert "has no PG_VERSION" in tar_of(("pg_tblspc/1", tarfile.SYMTYPE), ("pg_tblspc/1/planted", tarfile.REGTYPE))
    assert not (temp_dir / "planted").exists()
    assert "is truncated" in tar_of(("base/1", tarfile.REGTYPE), cut=512)
    assert "incomplete or invalid" in tar_of(("base/1", tarfile.REGTYPE), cut=700)


def test_an_interrupted_import_completes_or_is_removed(cluster, size):
    source = export(cluster, "source").data
    for step in size([2, 3], range(1, 7)):  # at 3 the pageserver has the timeline without a name; at 4 it has a name
        command = "timeline", "import", "--from", str(source), "--branch-name", f"step{step}"
        if step in (3, 4):  # These are the steps of the commit, which the control plane makes.
            assert cluster.crashes_during(*command, command_dies_at_step=step - 2)
        else:
            own_step = step if step < 3 else step - 2
            assert cluster.run(*command, check=False, env=failpoints.env(cli_dies_at_step=own_step)).returncode == -signal.SIGKILL
        if step == 2:
            cluster.kill("pageserver")
        wait_until(lambda: cluster.start() and not list(cluster.repo.glob("imports/*")))
        check_nothing_is_left(cluster)
        assert (f"step{step}" in cluster.helium("timeline", "list")) == (step >= 4)

    os.mkfifo(source.parent / "pipe")
    process = subprocess.Popen([cluster.bin / "helium", "timeline", "import", "--from", source.parent / "pipe"],
                               env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)})
    with open(source.parent / "pipe", "wb"):
        cluster.start()
        assert list(cluster.repo.glob("imports/*")), "a running import must not be removed"
        process.terminate()
        assert process.wait(60) == 1
    check_nothing_is_left(cluster)


@pytest.mark.long
@each_version_only_15_by_default
def test_standbys_and_a_promoted_one_that_crashed(cluster, temp_dir, version):
    primary = new_source(cluster, version)
    standby = StockServer(temp_dir / "standby", primary.pg_port + 1, version, "postgres")
    subprocess.run(["cp", "-a", primary.data, standby.data], check=True)
    (standby.data / "standby.signal").touch()
    (standby.data / "postgresql.auto.conf").write_text(f"primary_conninfo = '{primary.dsn()}'\n")
    with primary, standby:
        primary.sql("CREATE TABLE t AS SELECT 1 AS x")
        wait_until(lambda: standby.value("SELECT to_regclass('t')"))
        assert imported(cluster, "running", "--from-server", standby.dsn()).sql("TABLE t") == [(1,)]
        standby.stop()
        assert imported(cluster, "stopped", "--from", standby.data).sql("TABLE t") == [(1,)]
        standby.start().sql("SELECT pg_promote()")
        standby.sql("UPDATE t SET x = 2")
    subprocess.run(["tar", "-C", standby.data, "-cf", temp_dir / "crashed.tar", "."], check=True)
    promoted = imported(cluster, "promoted", "--from", temp_dir / "crashed.tar")
    promoted.sql("UPDATE t SET x = x + 1")
    promoted.restart("immediate")
    assert promoted.sql("TABLE t") == [(3,)]
    cluster.helium("verify", "promoted")


@pytest.mark.long
def test_other_kinds_of_backups_and_an_endpoint_as_sources(cluster, temp_dir):
    kinds = {"plain": ["-T", f"{temp_dir}/far={temp_dir}/farther"], "lz4": ["-Ft", "-Z", "lz4"], "zstd": ["-Ft", "-Z", "zstd", "-X", "fetch"]}
    with new_source(cluster, **SETTINGS) as source:
        fill(source, location(temp_dir / "far"))
        source.sql("CREATE DATABASE elsewhere TABLESPACE far")
        for name, options in kinds.items():
            source.tool("pg_basebackup", "-D", temp_dir / name, "-c", "fast", "--no-sync", *options)
    endpoints = [imported(cluster, name, "--from", temp_dir / name, **SETTINGS) for name in kinds]
    for endpoint in [*endpoints, imported(cluster, "clone", "--from-server", endpoints[0].dsn(), **SETTINGS)]:
        check_filled(endpoint)
        assert endpoint.value("SELECT 1", database="elsewhere") == 1
    checkpoint, segment = re.search(r"file (\w+).\nCHECKPOINT LOCATION: (\S+)", (temp_dir / "plain/backup_label").read_text()).group(2, 1)
    for length in (parse_lsn(checkpoint) % 2**24 + 120, 2**24):  # zeros after the checkpoint
        os.truncate(temp_dir / "plain/pg_wal" / segment, length)
    assert "WAL ends before end of online backup" in refusal(cluster, temp_dir / "plain")


@pytest.mark.long
def test_an_unusual_cluster_is_imported_once_the_hints_are_followed(cluster, temp_dir):
    with new_source(cluster, 15, "--wal-segsize=1", f"--waldir={temp_dir}/wal", wal_level="minimal", max_wal_senders=0) as source:
        source.sql("CREATE TABLE t AS SELECT generate_series(1, 100000) AS x; CREATE ROLE cloud_admin")
        table = source.data / source.value("SELECT pg_relation_filepath('t')")
        source.sql("ALTER DATABASE postgres RENAME TO shop", database="template1")
        assert "wal_level" in refusal(cluster, source.dsn(), "--from-server")
        source.stop()
    assert "pg_resetwal --wal-segsize=16" in refusal(cluster, source.data)
    source.run("pg_resetwal", "--wal-segsize=16", "--epoch=3", "-l", "000000050000012300000045", source.data)
    source.settings |= {"min_wal_size": "80MB"}
    for expected_error, statement in (("not a superuser", "DROP ROLE cloud_admin; UPDATE pg_database SET datctype = 'xx_YY' WHERE oid = 1"),
                                      ("locale 'xx_YY'", "UPDATE pg_database SET datctype = 'C' WHERE oid = 1")):
        assert expected_error in refusal(cluster, source.data)
        with source:
            source.sql(statement, database="shop")
            source.stop()
    pages = table.read_bytes()
    for expected_error, first, second in (("later than the end of WAL", b"\xff\xff" + pages[2:], b""),
                                          ("inside a page", pages[:-100], b""), ("precede segment 1", pages, pages)):
        table.write_bytes(first)
        table.with_suffix(".1").write_bytes(second)
        os.chown(table.with_suffix(".1"), source.data.stat().st_uid, -1)
        assert expected_error in refusal(cluster, source.data)
    table.with_suffix(".1").write_bytes(b"")
    cluster.helium("timeline", "import", "--from", str(source.data))
    cluster.branch("side", "imported")
    cluster.lose_pageserver_disk()
    side = cluster.endpoint("side")
    assert side.value("SELECT count(*) FROM t", database="shop") == 100000
    assert side.value("SELECT txid_current() >> 32") == 3
    cluster.helium("verify", "side")


@pytest.mark.long
def test_a_table_of_two_segments_is_imported_and_exported_in_little_memory(cluster):
    query = "SELECT count(*), sum(x::numeric * (ctid::text::point)[0]::int), pg_relation_size('t') FROM t"
    with new_source(cluster, 15, "--data-checksums", wal_level="minimal", max_wal_senders=0) as source:
        source.sql("CREATE TABLE t WITH (fillfactor = 10) AS SELECT x, repeat('x', 800) FROM generate_series(1, 140000) x")
        expected = source.sql(query)
        source.stop()
    assert expected[0][2] > 2**30
    members = {f"pg_multixact/members/{number:04X}": number.to_bytes(2, "big") * 2**17 for number in range(1, 600)}
    for name, content in members.items():
        (source.data / name).write_bytes(content)
        os.chown(source.data / name, source.data.stat().st_uid, -1)
    endpoint = imported(cluster, "big", "--from", source.data, autovacuum="off")
    peak_kb = int(re.search(r"VmHWM:\s+(\d+)", open(f"/proc/{cluster.pid('pageserver')}/status").read()).group(1))
    print(f"the pageserver's peak: {peak_kb >> 10} MB")
    assert peak_kb < 300 << 10
    assert endpoint.value("SELECT x FROM t WHERE ctid = '(139999,1)'") == 140000
    cluster.helium("fsck")
    endpoint.stop()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        exported = pool.submit(export, cluster, "out", "--branch", "big")
        wait_until((cluster.dir.parent / "out/base/5/16384").exists, 120)
        cluster.restart("pageserver")
    with exported.result().trust() as server:
        assert server.sql(query) == expected
    assert all((server.data / name).read_bytes() == content for name, content in members.items())


@pytest.mark.long
def test_export_and_import_as_an_ordinary_user(ordinary_user):  # noqa: F811
    prefix, work, programs = ordinary_user
    cluster = Cluster(work, run_as=prefix, bin_dir=programs)
    try:
        cluster.endpoint().sql("CREATE TABLE t AS SELECT 42")
        assert "As user nobody" in cluster.helium("timeline", "export", "--to", "out")
        assert imported(cluster, "again", "--from", "out").value("TABLE t") == 42
        (work / "closed").mkdir(mode=0o700)
        assert "this user can read" in refusal(cluster, "closed")
    finally:
        cluster.destroy()


@pytest.mark.long
def test_import_and_export_do_not_fill_the_disk(cluster):
    source, small = export(cluster, "source").data, cluster.repo / "imports"
    small.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=135m", "tmpfs", small], capture_output=True).returncode != 0:
        pytest.skip("needs the right to mount")
    try:
        subprocess.run(["tar", "-C", source, "-cf", f"{source}.tar", "."], check=True)
        assert "not enough disk space" in cluster.expect_error("timeline", "export", "--to", str(small))
        assert "not enough disk space" in refusal(cluster, source) and "not enough disk space" in refusal(cluster, f"{source}.tar")
    finally:
        subprocess.run(["umount", small], check=True)
