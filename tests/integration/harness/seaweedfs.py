"""A real S3 server for tests: SeaweedFS in one process. All files are in one directory, and all ports are on 127.0.0.1."""

import contextlib
import json
import subprocess
import types
import uuid

from harness import conda
from harness.ceph import create_bucket
from harness.cluster import free_port_block, wait_until


@contextlib.contextmanager
def seaweedfs_server(directory):
    """Runs the server and yields its endpoint, bucket, key_id and secret. Installs SeaweedFS if it is missing."""
    program, port = conda.install("seaweedfs-4.18", "seaweedfs=4.18") / "weed", free_port_block()
    server = types.SimpleNamespace(endpoint=f"http://127.0.0.1:{port}", bucket="helium", key_id="TESTKEY", secret=uuid.uuid4().hex)
    identity = {"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": server.key_id, "secretKey": server.secret}]}
    directory.mkdir()
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    ports = [f"{service}.{kind}" for service in ("s3", "master", "volume", "filer") for kind in ("port", "port.grpc")]
    command = [program, "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0",
               "-master.telemetry=false", "-master.volumeSizeLimitMB=100", "-volume.max=50",
               *(f"-{name}={number}" for number, name in enumerate(ports, port))]
    with open(directory / "log", "w") as log, subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as process:
        try:
            wait_until(lambda: create_bucket(server, port), 180, "a bucket at SeaweedFS", interval=0.5)
            yield server
        finally:
            process.kill()
