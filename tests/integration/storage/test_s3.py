"""An S3 bucket works as the object store, and each problem with it is reported in one sentence (docs/operations/s3.md)."""

import os
import pathlib
import re
import socket
import subprocess

import pytest

from harness.ceph import ceph_server
from harness.seaweedfs import seaweedfs_server
from harness.cluster import BIN, wait_until
from harness.s3_fixtures import s3_options, write_keys
from s3_server import S3Server
from test_offload import SAFEKEEPERS, check_received, local_segments, receive_all, wait_until_offloaded

pytestmark = pytest.mark.cold


@pytest.fixture(autouse=True)
def clear_user_credentials(monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.delenv(name, raising=False)


def write_a_segment(endpoint):
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 5000) i")
    endpoint.sql("SELECT pg_switch_wal()")
    endpoint.sql("INSERT INTO t VALUES (0)")


def check_that_wal_leaves_and_comes_back(cluster, endpoint, directory):
    last = endpoint.lsn()
    endpoint.stop()
    wait_until_offloaded(cluster)
    wait_until(lambda: all(cluster.safekeeper(n)["residency"] == "evicted" for n in SAFEKEEPERS), 60, "evicted timelines")
    wait_until(lambda: not any(local_segments(cluster, n) for n in SAFEKEEPERS), 60, "disks without WAL")
    check_received(cluster, receive_all(cluster, directory, last), last)
    endpoint.start()
    endpoint.sql("INSERT INTO t VALUES (-1)")
    assert endpoint.value("SELECT count(*) FROM t") == 5002


def test_wal_is_offloaded_to_s3_and_read_back_despite_server_errors(make_s3_cluster, s3_server, temp_dir, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", s3_server.secret)
    cluster = make_s3_cluster(init_options=["--keep-wal-mb", "0", "--evict-idle-after", "1"])
    cluster.expect_log("(no response from|timed out waiting for) the S3 server")
    endpoint = cluster.endpoint()

    # An unresponsive server does not block a commit, a stop or a start.
    s3_server.inject("stall", "^(?!GET .*horizon|.*markers)", times=None)  # both are checked before each upload
    write_a_segment(endpoint)
    wait_until(lambda: any(request.startswith("PUT /helium/cluster/wal/") for request in s3_server.requests), 60, "an upload")
    s3_server.inject("stall", times=None)
    cluster.helium("safekeeper", "stop", "1")
    cluster.start_daemon("sk1")
    with s3_server.lock:
        s3_server.heal()
        s3_server.inject("lost", "PUT .*/wal/")
        s3_server.inject("503", "HEAD .*/wal/", times=2)
        s3_server.inject("cut", "GET .*/markers/")
        s3_server.inject("short_range", "GET .*/wal/.*[0-9A-F]$", times=2)
    check_that_wal_leaves_and_comes_back(cluster, endpoint, temp_dir)
    assert s3_server.heal() == 0, "an injected fault was never triggered"
    assert s3_server.keys("cluster/wal/") and not (cluster.repo / "object_store").exists()

    for path in [*cluster.log_files(), cluster.repo / "config.json", pathlib.Path(f"/proc/{cluster.pid('sk1')}/cmdline")]:
        assert s3_server.secret.encode() not in path.read_bytes(), path
    endpoint.sql("""COPY t FROM PROGRAM 'test -z "$AWS_SECRET_ACCESS_KEY"'""")


def test_a_cluster_assumes_a_role_and_follows_its_rotating_token(s3_server, make_cluster, temp_dir):
    token, settings = temp_dir / "web identity", temp_dir / "role"
    settings.touch(0o600)
    cluster = make_cluster(start=False)
    init = ["init", *cluster.port_options(), "--object-store", "s3://helium/cluster", "--s3-endpoint", s3_server.endpoint,
            "--s3-keys-file", str(settings)]

    def refused(lines):
        settings.write_text(lines)
        error = cluster.expect_error(*init)
        assert "hush" not in error and not cluster.repo.exists()
        return error

    role = f"AWS_ROLE_ARN={s3_server.role_arn}\nAWS_WEB_IDENTITY_TOKEN_FILE={token}\n"
    assert "must be set together" in refused(role.splitlines()[0])
    assert "must be https://" in refused("AWS_EC2_METADATA_SERVICE_ENDPOINT=169.254.169.254")
    assert "Check AWS_WEB_IDENTITY_TOKEN_FILE" in refused(role)
    token.write_text("hush")
    assert "refused to issue keys (HTTP 400 InvalidIdentityToken)" in refused(role)

    token.write_text(s3_server.web_identity_token + "\n")
    cluster.helium(*init)
    cluster.start()
    cluster.helium("tenant", "create", "--set-default")
    # A daemon whose keys are less than a second old does not replace them at once, and retries later.
    cluster.expect_log("does not know the access key|HTTP 403|refused to issue keys")
    with s3_server.lock:
        s3_server.web_identity_token = "second.web+token"
        token.write_text(s3_server.web_identity_token)
        first_keys, s3_server.issued = s3_server.issued, {}
    write_a_segment(cluster.endpoint())
    wait_until(lambda: any(re.search("/[0-9A-F]{24}$", key) for key in s3_server.keys("cluster/wal/")), 60, "an upload")
    for secret, session_token, _ in (first_keys | s3_server.issued).values():
        for path in cluster.log_files():
            assert secret not in path.read_text() and session_token not in path.read_text(), path


def check_refusals(server, cluster, directory):
    """Returns a function that runs `helium init` with changed options and returns its error."""
    options = s3_options(server, directory)

    def refused(**changes):
        changed = dict(zip(options[::2], options[1::2])) | {"--" + name.replace("_", "-"): value for name, value in changes.items()}
        error = cluster.expect_error("init", *(word for option in changed.items() if option[1] for word in option))
        assert not cluster.repo.exists() and server.secret not in error and "hush" not in error
        return error

    assert "bucket 'other' does not exist" in refused(object_store="s3://other")
    assert "Check AWS_ACCESS_KEY_ID" in refused(s3_keys_file=write_keys(directory / "bad", "hush", server.secret))
    assert "Check AWS_SECRET_ACCESS_KEY" in refused(s3_keys_file=write_keys(directory / "bad", server.key_id, "hush"))
    return refused


def test_init_reports_what_is_wrong_with_an_s3_store(s3_server, make_cluster, temp_dir):
    refused = check_refusals(s3_server, make_cluster(start=False), temp_dir)
    assert "invalid bucket name" in refused(object_store="s3://me:hush@helium/")
    assert "invalid prefix" in refused(object_store="s3://helium/a/../b")
    assert "a directory or s3://" in refused(object_store="gs://helium")
    assert "require --object-store s3://" in refused(object_store=None)
    assert "requires --s3-endpoint" in refused(s3_endpoint=None)
    for endpoint in ("localhost:9000", "ftp://localhost", "http://me:hush@localhost", "http://localhost/helium"):
        assert "--s3-endpoint must be https://" in refused(s3_endpoint=endpoint)
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        assert "no response from the S3 server" in refused(s3_endpoint=f"http://127.0.0.1:{deaf.getsockname()[1]}")
    assert "Use --s3-region us-east-1" in refused(s3_region="north-1")
    assert "no S3 keys are configured" in refused(s3_keys_file=None)
    assert "No such file" in refused(s3_keys_file="absent")
    assert "must contain the lines" in refused(s3_keys_file=write_keys(temp_dir / "bad", "hush", ""))
    (temp_dir / "bad").chmod(0o640)
    assert "chmod 600" in refused(s3_keys_file=str(temp_dir / "bad"))
    s3_server.flaw = "ignores_conditions"
    assert "does not support conditional puts" in refused()
    assert not s3_server.objects


def test_s3_over_https_trusts_the_configured_certificate(make_cluster, temp_dir):
    certificate, key = temp_dir / "certificate.pem", temp_dir / "key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test", "-addext",
                    "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key], check=True, capture_output=True)
    cluster = make_cluster(start=False)
    with S3Server(tls=(certificate, key)) as server:
        server.region = "north-1"
        init = ["init", *cluster.port_options(), *s3_options(server, temp_dir), "--s3-region", "north-1"]
        assert "certificate is not trusted" in cluster.expect_error(*init)
        init += ["--s3-ca-file", "../certificate.pem"]
        assert "does not match the host name" in cluster.expect_error(*(word.replace("//127.0.0.1", "//localhost") for word in init))
        assert not server.requests
        cluster.helium(*init)
        server.requests.clear()
        cluster.start()
        assert server.requests
        cluster.stop()


def test_no_program_loads_the_libraries_for_s3_at_its_start():
    for program in ("helium", "compute_ctl", "safekeeper", "pageserver"):
        assert "libcurl" not in subprocess.run(["ldd", BIN / program], capture_output=True, text=True, check=True).stdout


@pytest.mark.long
@pytest.mark.parametrize("real_server, left_out", [
    (ceph_server, ""),
    # SeaweedFS returns another error for a copy of a missing object, and lets a directory be read as an object. Helium depends on neither.
    (seaweedfs_server, "*ACopyOfAMissingObject*:*ADirectoryIsNoObject*")], ids=["ceph", "seaweedfs"])
def test_a_real_server_passes_the_same_tests_as_the_test_s3_server(real_server, left_out, make_cluster, temp_dir):
    with real_server(temp_dir / "server") as server:
        environment = os.environ | {"HELIUM_TEST_S3_ENDPOINT": server.endpoint, "HELIUM_TEST_S3_BUCKET": server.bucket,
                                    "AWS_ACCESS_KEY_ID": server.key_id, "AWS_SECRET_ACCESS_KEY": server.secret}
        store_tests = subprocess.run([BIN.parent / "tests" / "object_store_test", f"--gtest_filter=*EveryStore*/s3-{left_out}"],
                                     env=environment, capture_output=True, text=True, timeout=600)
        assert store_tests.returncode == 0 and "[       OK ]" in store_tests.stdout, store_tests.stdout + store_tests.stderr
        check_refusals(server, make_cluster("refused", start=False), temp_dir)
        cluster = make_cluster(init_options=[*s3_options(server, temp_dir), "--keep-wal-mb", "0", "--evict-idle-after", "1"])
        endpoint = cluster.endpoint()
        write_a_segment(endpoint)
        check_that_wal_leaves_and_comes_back(cluster, endpoint, temp_dir)
        cluster.stop()
