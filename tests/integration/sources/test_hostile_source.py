"""Goal: a hostile source fails only its own project.
Method: a TCP proxy changes the bytes that a stock server sends, while another project follows that server directly."""

import contextlib
import socket
import threading

import pytest

from harness.control_plane import Api
from harness.sources import Followed

pytestmark = pytest.mark.long


def forward(reader, writer, change):
    with contextlib.suppress(OSError):
        while data := reader.recv(1 << 20):
            writer.sendall(change(data))
    with contextlib.suppress(OSError):
        writer.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def changing_proxy(source, change):
    """Yields a URL of the source."""
    def accept():
        with contextlib.suppress(OSError):
            while True:
                client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", source.pg_port))
                for arguments in ((client, server, bytes), (server, client, change)):
                    threading.Thread(target=forward, args=arguments, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield source.url().replace(f":{source.pg_port}/", f":{listener.getsockname()[1]}/")


def with_member_name(name):
    def change(data):
        if (at := data.find(b"backup_label\0")) < 0:
            return data
        header = name.ljust(100, b"\0") + data[at + 100:at + 148] + b" " * 8 + data[at + 156:at + 512]
        return data[:at] + header[:148] + b"%06o\0 " % sum(header) + header[156:] + data[at + 512:]
    return change


def test_hostile_tars_and_wal_fail_only_their_source(own_api, servers):
    source = servers.primary()
    organization = own_api("GET", "/users/me/organizations")["organizations"][0]["id"]
    tenant = Api(own_api.cluster, own_api("POST", f"/organizations/{organization}/api_keys", {"key_name": "tenant"})["key"])
    assert "needs_operator" in tenant.send("POST", "/sources", {"source": {"url": source.url()}, "project": {}})[1]["message"]
    neighbour = Followed.add(own_api, source.url())
    for name in (b"base/../../../../escaped", b"/tmp/escaped", b"base", b"base/1/1259"):
        with changing_proxy(source, with_member_name(name)) as url:
            own_api.finish(Followed.add(own_api, url, wait=False).added, "failed")
    assert not list(own_api.cluster.repo.rglob("escaped"))
    with changing_proxy(source, lambda data: data.replace(b"honest", b"forged")) as url:
        main = Followed.add(own_api, url)
        source.sql("CREATE TABLE t AS SELECT 'honest' AS word FROM generate_series(1, 10)")
        main.wait_for(lambda status: "incorrect checksum" in status["error"], "the refusal of the record")
        assert main.value("SELECT to_regclass('t')") is None
    neighbour.catch_up(source)
    assert neighbour.value("SELECT min(word) FROM t") == "honest"


def test_a_backup_with_too_many_other_bytes_is_refused(own_api, servers):
    source = servers.primary()
    with open(source.data / "global" / "stray", "wb") as file:
        file.truncate(100 << 20)
    added = Followed.add(own_api, source.url(), wait=False).added
    own_api.finish(added, "failed")
    assert "more than 64 MB" in own_api.operation(added["operations"][0])["error"]
