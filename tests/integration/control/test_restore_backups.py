"""Goal: the backup branch of a restore can be deleted, the children follow the restored branch, and storage is freed."""

import json

import pytest

from harness.cluster import wait_until

pytestmark = pytest.mark.cold


def parents(main):
    listed = main.api("GET", f"{main.project}/branches")["branches"]
    names = {each["id"]: each["name"] for each in listed}
    return {each["name"]: names.get(each.get("parent_id")) for each in listed}


def wait_for_timelines(main, count):
    listing = ("timeline", "list", "--json", "--tenant-id", main.project_id)
    wait_until(lambda: len(json.loads(main.api.cluster.helium(*listing))) == count, 90, f"{count} timelines", 0.3)
    assert len(main.timelines()) == count


@pytest.mark.long
def test_the_backup_can_be_deleted_and_is_freed_when_no_child_needs_it(api):
    cluster, main = api.cluster, api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    older = main.child(name="older")
    main.sql("UPDATE t SET x = 2")
    lsn = main.sql("SELECT pg_current_wal_flush_lsn()::text")
    main.sql("UPDATE t SET x = 3")
    younger = main.child(name="younger")
    api("POST", f"{main.path}/restore", {"source_branch_id": main.id, "source_lsn": lsn, "preserve_under_name": "backup"})
    expected = {"main": None, "backup": None, "older": "main", "younger": "main"}
    assert parents(main) == expected

    cluster.kill("control")
    cluster.helium("control", "start")
    assert parents(main) == expected

    cluster.configure(recovery_seconds=0)
    cluster.helium("branch", "delete", "backup", "--project", main.project_id)
    assert parents(main) == {"main": None, "older": "main", "younger": "main"}
    assert [each.sql("TABLE t") for each in (older, main, younger)] == [1, 2, 3]
    assert len(main.timelines()) == 4, "the younger child still reads from the backup"
    cluster.helium("branch", "reset", "younger", "--project", main.project_id)
    wait_for_timelines(main, 3)
    cluster.restart("pageserver")
    for each in (older, main, younger):
        api("POST", f"{each.endpoint}/restart")
    assert [each.sql("TABLE t") for each in (older, main, younger)] == [1, 2, 2]

    # The commands for timelines follow the same rules.
    tenant = ("--tenant-id", main.project_id)
    cluster.helium("timeline", "restore", "main", "--lsn", main.sql("SELECT pg_current_wal_flush_lsn()::text"), *tenant)
    api("DELETE", younger.path)
    assert "stays in storage" in cluster.helium("timeline", "delete", "--yes", "main_old_1", *tenant)
    wait_for_timelines(main, 2)
    assert parents(main) == {"main": None, "older": "main"} and (older.sql("TABLE t"), main.sql("TABLE t")) == (1, 2)
