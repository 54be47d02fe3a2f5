"""Goal: the rules of a large schema fit into a request, and only a caller who may send them can use memory for that."""

import contextlib
import http.client
import json
import socket

from harness.cluster import wait_until

LARGEST = 10 << 20
RULES = [{"database_name": "neondb", "schema_name": "public", "table_name": f"table_{i // 20}", "column_name": f"column_{i % 20}",
          "kind": "keep"} for i in range(1000)]


def test_a_large_body_needs_a_key_a_route_that_accepts_it_and_a_free_share(api, main, tmp_path):
    path, body = f"{main.path}/masking_rules", {"masking_rules": RULES}
    project_key = api.cluster.key("large bodies", "--project", main.project_id)
    reader = api.cluster.key("no large bodies", "--read-only")

    @contextlib.contextmanager
    def announce(key, target=path, size=LARGEST):
        """Sends only the headers, and yields the status of the first response."""
        with socket.create_connection(("127.0.0.1", api.cluster.api_port), timeout=60) as connection:
            connection.sendall(f"PATCH /api/v2{target} HTTP/1.1\r\nAuthorization: Bearer {key}\r\nContent-Length: {size}\r\n"
                               "Expect: 100-continue\r\n\r\n".encode())
            yield int(connection.recv(12, socket.MSG_WAITALL)[9:])

    for expected, *arguments in ((401, "wrong"), (403, reader.key), (413, api.key, main.path), (413, api.key, path, LARGEST + 1),
                                 (404, project_key.key, path.replace(main.project_id, "0" * 32))):
        with announce(*arguments) as status:
            assert status == expected, arguments[1:]
    with announce(project_key.key) as status:
        assert status == 100
        assert "too many large requests" in project_key.expect_error(429, "PATCH", path, body)
        assert api("PATCH", path, body) == body
    wait_until(lambda: project_key.send("PATCH", path, {"masking_rules": [], "padding": "x" * 70_000})[0] == 200, 60, "a free share")
    assert "too many values" in api.expect_error(400, "PATCH", path, {"masking_rules": [0] * 100_000})

    # The console's address and the command line reach the API through other sockets.
    for key, expected in (("wrong", 401), (api.key, 200)):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", api.cluster.proxy_port, timeout=60)) as connection:
            connection.request("PATCH", "/api/v2" + path, json.dumps(body), {"Authorization": f"Bearer {key}"})
            assert connection.getresponse().status == expected
    (tmp_path / "rules.json").write_text(json.dumps(body))
    assert "(1000)" in api.cluster.helium("masking", "import", tmp_path / "rules.json", "--project", main.project_id)
