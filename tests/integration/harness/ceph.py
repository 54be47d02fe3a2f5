"""A real S3 server for tests: Ceph's gateway with one monitor and one in-memory store.

All files are in one directory, and all ports are on 127.0.0.1.
"""

import base64
import contextlib
import email.utils
import hmac
import http.client
import subprocess
import types
import uuid

from harness.cluster import ROOT, free_port_block, wait_until

CONFIGURATION = """
[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor_port}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
keyring = {directory}/keyring
run dir = {directory}
crash dir = {directory}
admin socket =
log file = {directory}/$name.log
mon cluster log file = {directory}/cluster.log
mon data = {directory}/mon
mon data avail crit = 0
osd data = {directory}/osd
osd objectstore = memstore
memstore device bytes = 2147483648
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 1
osd pool default pg autoscale mode = off
rgw data = {directory}
rgw thread pool size = 16
rgw frontends = beast endpoint=127.0.0.1:{port} tcp_nodelay=1
[mon]
public addr = v2:127.0.0.1:{monitor_port}
"""


def create_bucket(server, port):
    """Creates the bucket, which Helium never does. Uses signature version 2 because it takes only one line of code."""
    date = email.utils.formatdate(usegmt=True)
    signature = base64.b64encode(hmac.digest(server.secret.encode(), f"PUT\n\n\n{date}\n/{server.bucket}".encode(), "sha1")).decode()
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("PUT", f"/{server.bucket}", headers={"Date": date, "Authorization": f"AWS {server.key_id}:{signature}"})
        return connection.getresponse().status == 200
    return False


@contextlib.contextmanager
def ceph_server(directory):
    """Runs the server and yields its endpoint, bucket, key_id and secret. Installs Ceph if it is missing."""
    subprocess.run([ROOT / "scripts" / "deps", "ceph"], check=True)
    (directory / "osd").mkdir(parents=True)
    port, fsid, osd_id = free_port_block(), str(uuid.uuid4()), str(uuid.uuid4())
    configuration, keyring, monitors = directory / "ceph.conf", directory / "keyring", directory / "monmap"
    configuration.write_text(CONFIGURATION.format(directory=directory, fsid=fsid, port=port, monitor_port=port + 1))
    server = types.SimpleNamespace(endpoint=f"http://127.0.0.1:{port}", bucket="helium", key_id="TESTKEY", secret=uuid.uuid4().hex)

    def run(program, *arguments):
        subprocess.run([program, "-c", configuration, *arguments], check=True, timeout=180, stdout=subprocess.DEVNULL)

    with contextlib.ExitStack() as daemons:
        def start(program, *arguments):
            daemons.callback(daemons.enter_context(subprocess.Popen([program, "-c", configuration, "-f", *arguments])).kill)

        run("ceph-authtool", keyring, "--create-keyring")
        for name in ("mon.", "client.admin", "osd.0"):
            run("ceph-authtool", keyring, "--gen-key", "-n", name, "--cap", "mon", "allow *", "--cap", "osd", "allow *")
        run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", f"[v2:127.0.0.1:{port + 1}]", monitors)
        run("ceph-mon", "-i", "a", "--mkfs", "--monmap", monitors)
        start("ceph-mon", "-i", "a")
        run("ceph", "osd", "create", osd_id)
        run("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", osd_id)
        start("ceph-osd", "-i", "0")
        run("radosgw-admin", "user", "create", "--uid=test", "--display-name=test", "--access-key", server.key_id, "--secret", server.secret)
        start("radosgw")
        wait_until(lambda: create_bucket(server, port), 180, "a bucket at Ceph's gateway", interval=0.5)
        yield server
