"""Creates temporary branches through Helium's HTTP API. It reads no clock, because tests often replace that."""

import contextlib
import dataclasses
import http.client
import json
import os
import re
import ssl
import sys
import threading
import urllib.parse
import warnings
from time import sleep

RETRY_PAUSES_SECONDS = [0.05, 0.1, 0.2, 0.5] + [1] * 30
RETRIED_STATUSES = (423, 429, 502, 503, 504)
RESPONSE_TIMEOUT_SECONDS = 60
OPERATION_POLLS, POLL_SECONDS = 1200, 0.1
RENEWALS_PER_TTL = 10


class HeliumError(Exception):
    """A wrong setting or a failed request. `status` is the HTTP status, or None without a response."""

    def __init__(self, message, status=None):
        super().__init__(message)
        self.status = status


@dataclasses.dataclass(frozen=True)
class Branch:
    id: str
    url: str = dataclasses.field(repr=False)  # The connection string, with its password.


def _setting(name, default=None):
    value = os.environ.get(name, "").strip() or default
    if value is None:
        raise HeliumError(f"{name} is not set. Set HELIUM_API_URL to the API's address, and HELIUM_API_KEY to a key of 'helium api-key create'.")
    return value


def _pick(objects, kind, name):
    """Returns the object with this id or name. An empty name selects the only object."""
    found = [each for each in objects if each["id"] == name] or [each for each in objects if name in ("", each["name"])]
    if len(found) == 1:
        return found[0]
    limit = "A restricted key sees only its parent and the branches that were created with it. " if kind == "branch" and not found else ""
    raise HeliumError(f"the API key sees {'more than one' if found else 'no'} {kind}{name and f' named {name!r}'}. {limit}"
                      f"Choose one with HELIUM_{kind.upper()}.")


class Helium:
    """A client for one project, configured by the variables HELIUM_*. Thread safe. Its methods raise HeliumError."""

    def __init__(self):
        self._url, self._key = urllib.parse.urlsplit(_setting("HELIUM_API_URL")), _setting("HELIUM_API_KEY")
        is_local = re.fullmatch(r"127(\.\d+){3}|::1|(.*\.)?localhost", self._url.hostname or "")
        if self._url.scheme != "https" and not (self._url.scheme == "http" and is_local):
            raise HeliumError("HELIUM_API_URL must begin with https://, so that the API key is not sent without encryption.")
        self._tls = ssl.create_default_context(cafile=_setting("HELIUM_CA_FILE", "") or None) if self._url.scheme == "https" else None
        self._parent, self._database = _setting("HELIUM_BRANCH", ""), _setting("HELIUM_DATABASE", "")
        self._ttl_seconds = _setting("HELIUM_TTL_SECONDS", "600")  # The server validates it.
        self._has_connected = False
        name = _setting("HELIUM_PROJECT", "")
        projects = self._request("GET", f"/projects?limit=400&search={urllib.parse.quote(name)}")["projects"]
        self._project = "/projects/" + _pick(projects, "project", name)["id"]

    @contextlib.contextmanager
    def branch(self, parent=None):
        """Creates a child of `parent`, which is a name or an id, and deletes it permanently after the block.

        A thread postpones the branch's expiry until then, so the server deletes it if this process is killed.
        """
        options = {"ttl_seconds": self._ttl_seconds, "parent_id": self._find_branch(parent or self._parent)}
        created = self._request("POST", f"{self._project}/branches", {"branch": options, "endpoints": [{"type": "read_write"}]})
        # Requests to this path fail if someone has chosen to keep the branch. The factor allows for steps of the server's clock.
        path = f"{self._project}/branches/{created['branch']['id']}?if_expires_within={2 * float(self._ttl_seconds):.0f}"
        has_ended = threading.Event()
        try:
            threading.Thread(target=self._renew, args=(path, has_ended), daemon=True).start()
            for operation in created["operations"]:
                self._wait_for(operation)
            yield Branch(created["branch"]["id"], self._connection_string(created))
        finally:
            has_ended.set()
            self._delete(path)

    def _find_branch(self, name):
        if not name:
            return None
        return _pick(self._request("GET", f"{self._project}/branches?search={urllib.parse.quote(name)}")["branches"], "branch", name)["id"]

    def _connection_string(self, created):
        database = _pick(created["databases"], "database", self._database)
        for each in created.get("connection_uris", []):
            if each["connection_parameters"]["database"] == database["name"]:
                return each["connection_uri"]
        raise HeliumError(f"the password of role '{database['owner_name']}' is not stored. Reset it on the parent branch.")

    def _wait_for(self, operation):
        for _ in range(OPERATION_POLLS):
            if operation["status"] != "running":
                break
            sleep(POLL_SECONDS)
            operation = self._request("GET", f"{self._project}/operations/{operation['id']}")["operation"]
        if operation["status"] != "finished":
            raise HeliumError(f"operation {operation['id']} has not finished: {operation.get('error', 'timeout')}")

    def _renew(self, path, has_ended):
        while not has_ended.wait(float(self._ttl_seconds) / RENEWALS_PER_TTL):
            try:
                self._request("PATCH", path, {"branch": {"ttl_seconds": self._ttl_seconds}})
            except HeliumError as error:
                if not has_ended.is_set():
                    print(f"warning: could not postpone the expiry of a branch: {error}", file=sys.stderr)

    def _delete(self, path):
        try:
            self._request("DELETE", path + "&hard_delete=true")
        except HeliumError as error:
            if error.status == 422:  # The branch still has children.
                self._request("DELETE", path)
            elif error.status in (403, 409):  # The branch is gone, or someone has chosen to keep it.
                warnings.warn(str(error))
            else:
                raise

    def _request(self, method, path, body=None):
        request_id = os.urandom(16).hex()  # With it, a retry after a lost response creates no second branch.
        for pause in [*RETRY_PAUSES_SECONDS, None]:
            try:
                status, content = self._send(method, path, body, request_id)
                self._has_connected = True
                if status // 100 == 2:
                    return content
                message, may_retry = content.get("message", f"status {status}"), status in RETRIED_STATUSES
            except (OSError, ValueError, http.client.HTTPException) as error:
                status, message = None, f"{error}. Check HELIUM_API_URL and HELIUM_CA_FILE."
                may_retry = self._has_connected and not isinstance(error, TimeoutError)
            if not may_retry or pause is None:
                # This is outside the handler, because pytest would print the key among the arguments of the cause's frames.
                raise HeliumError(f"{method} {path} failed: {message}", status)
            sleep(pause)

    def _send(self, method, path, body, request_id):
        if self._tls:
            connection = http.client.HTTPSConnection(self._url.netloc, timeout=RESPONSE_TIMEOUT_SECONDS, context=self._tls)
        else:
            connection = http.client.HTTPConnection(self._url.netloc, timeout=RESPONSE_TIMEOUT_SECONDS)
        with contextlib.closing(connection):
            connection.request(method, self._url.path.rstrip("/").removesuffix("/api/v2") + "/api/v2" + path, body and json.dumps(body),
                               {"Authorization": f"Bearer {self._key}", "Content-Type": "application/json", "Idempotency-Key": request_id})
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "{}")
