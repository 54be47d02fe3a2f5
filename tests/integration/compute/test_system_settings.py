"""ALTER SYSTEM settings persist, and a base backup gives a safely configured server.

Goal: ALTER SYSTEM settings belong to the endpoint, and survive stops, crashes and the loss of the data directory. They
cannot override the settings that Helium manages or prevent a start. A server made with pg_basebackup is crash-safe and
requires authentication.

Method: in one cluster, the tests kill PostgreSQL and the agent and remove directories. Stock PostgreSQL runs the
backup.
"""

import os
import re
import shutil
import signal

import psycopg

from harness.cluster import pid_alive, wait_until
from harness.stock_standby import StockStandby


def current_settings(endpoint):
    return [endpoint.value(f"SHOW {name}") for name in ("work_mem", "max_connections", "log_min_duration_statement")]


def refused(endpoint, statement):
    try:
        endpoint.sql(statement)
    except psycopg.Error as error:
        return error.sqlstate, str(error)
    raise AssertionError(f"not refused: {statement}")


def test_alter_system_is_kept(cluster):
    cluster.expect_log("ALTER SYSTEM")
    endpoint = cluster.endpoint(settings={"work_mem": "5MB"})
    for statement in ("work_mem = '77MB'", "max_connections = 60", "log_min_duration_statement = '3210ms'"):
        endpoint.sql(f"ALTER SYSTEM SET {statement}")
    wanted = ["77MB", "60", "3210ms"]
    # Settings that Helium manages are rejected with a reason, and nothing changes.
    for setting in ("fsync = off", "full_page_writes = on", "restart_after_crash = on", "wal_level = minimal",
                    "port = 5432", "restore_command = 'cp'"):
        state, message = refused(endpoint, f"ALTER SYSTEM SET {setting}")
        assert state == "55P02" and "is refused: " in message, message
    endpoint.sql("ALTER SYSTEM SET random_page_cost = 1.5")
    endpoint.restart()
    assert current_settings(endpoint) == wanted
    assert endpoint.value("SHOW random_page_cost") == "1.5"

    # PostgreSQL crashes, and crashes again while it starts. That must not count as a rejection of the settings.
    postgres = endpoint.status()["postgres_pid"]
    os.kill(postgres, signal.SIGKILL)
    wait_until(lambda: endpoint.status()["postgres_pid"] not in (0, postgres), 60, "the next PostgreSQL", interval=0.005)
    os.kill(endpoint.status()["postgres_pid"], signal.SIGKILL)
    endpoint.wait_for_sql()
    assert current_settings(endpoint) == wanted

    # A crash of the agent, and the loss of the data directory.
    endpoint.sql("ALTER SYSTEM SET work_mem = '78MB'")
    postgres = endpoint.postgres_pids()
    os.kill(endpoint.agent_pid, signal.SIGKILL)
    for pid in postgres:
        wait_until(lambda: not pid_alive(pid), 30, f"PostgreSQL process {pid} to exit")
    shutil.rmtree(endpoint.dir / "pgdata")
    shutil.rmtree(endpoint.dir / "cache")
    output = endpoint.start()
    assert "warning" not in output
    assert current_settings(endpoint) == ["78MB", "60", "3210ms"]

    # If PostgreSQL accepts settings but cannot start with them, the endpoint starts without them and reports that.
    endpoint.sql("ALTER SYSTEM SET shared_buffers = '900GB'")
    endpoint.stop()
    output = endpoint.start()
    assert re.search("warning: .*ALTER SYSTEM.*FATAL.*postgresql.auto.conf.refused", output), output
    assert endpoint.value("SELECT 1") == 1
    assert current_settings(endpoint) == ["5MB", "100", "-1"]
    assert "900GB" in (endpoint.dir / "postgresql.auto.conf.refused").read_text()
    endpoint.sql("ALTER SYSTEM SET work_mem = '79MB'")
    assert "warning" not in (endpoint.stop(), endpoint.start())[1]
    assert current_settings(endpoint) == ["79MB", "100", "-1"]

    # Settings that were edited by hand bypass all checks. They are omitted at the start, and that is reported.
    endpoint.stop()
    with open(endpoint.dir / "postgresql.auto.conf", "a") as file:
        file.write("fsync = off\n")
    output = endpoint.start()
    assert "warning: setting fsync = 'off' is refused" in output, output
    assert endpoint.value("SHOW fsync") == "on"
    endpoint.sql("ALTER SYSTEM RESET ALL")
    output = (endpoint.stop(), endpoint.start())[1]
    assert "warning" not in output
    assert current_settings(endpoint) == ["5MB", "100", "-1"], "the endpoint's own"


def test_a_base_backup_is_a_safe_server(cluster, temp_dir):
    endpoint = cluster.endpoint(settings={"full_page_writes": "off", "work_mem": "7MB"})
    assert endpoint.value("SHOW full_page_writes") == "off"
    endpoint.sql("CREATE TABLE t AS SELECT g AS i, repeat('x', 100) AS filler FROM generate_series(1, 5000) g")
    endpoint.sql("CREATE INDEX ON t (i)")
    endpoint.sql("CREATE EXTENSION amcheck")
    endpoint.sql("ALTER SYSTEM SET random_page_cost = 1.5")
    wanted = endpoint.sql("SELECT count(*), sum(i), md5(string_agg(filler, '' ORDER BY i)) FROM t")
    server = StockStandby(endpoint, temp_dir / "backup", cluster.first_port + 35)
    server.backup("-X", "stream", trust=False)
    rules = [line for line in (server.data / "pg_hba.conf").read_text().splitlines() if line and not line.startswith("#")]
    assert rules and all(line.split()[-1] in ("peer", "scram-sha-256") for line in rules), rules
    text = "".join((server.data / name).read_text() for name in ("postgresql.conf", "postgresql.auto.conf"))
    assert not re.search(r"^\s*(fsync|full_page_writes|restart_after_crash|wal_init_zero|hba_file|config_file)\b", text, re.M), text
    server.trust()
    with open(server.data / "postgresql.auto.conf", "a") as settings:
        settings.write(f"port = {server.port}\nunix_socket_directories = ''\n")
    server.start()
    try:
        current_settings = [server.value(f"SHOW {name}") for name in ("full_page_writes", "fsync", "restart_after_crash", "work_mem", "random_page_cost")]
        assert current_settings == ["on", "on", "on", "7MB", "1.5"]
        assert server.sql("SELECT count(*), sum(i), md5(string_agg(filler, '' ORDER BY i)) FROM t") == wanted
        server.amcheck()
        assert server.corruption_log_lines() == []
    finally:
        server.stop()
