"""A client that uses the API as the console's scripts do: through the proxy, with a session's cookie and token."""

import http.client
import http.cookies
import json

from harness import openapi
from harness.control_plane import Api
from harness.proxy_support import Client

PASSWORD = "correct horse battery"


class Console(Api):
    def __init__(self, cluster, source="127.0.0.1"):
        super().__init__(cluster, None)
        self.source, self.cookies, self.token, self.user = source, http.cookies.SimpleCookie(), "", None

    def fetch(self, method, target, body=None, headers=None):
        """Returns the response and its body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.cluster.proxy_port, 180, (self.source, 0))
        own = {"Host": f"localhost:{self.cluster.proxy_port}", "X-Helium-Token": self.token,
               "Cookie": "; ".join(f"{name}={each.value}" for name, each in self.cookies.items())}
        try:
            connection.request(method, target, body, own | (headers or {}))
            response = connection.getresponse()
            self.cookies.load(response.getheader("Set-Cookie", ""))
            return response, response.read()
        finally:
            connection.close()

    def send(self, method, path, body=None, headers=None):
        response, text = self.fetch(method, "/api/v2" + path, None if body is None else json.dumps(body), headers)
        content = json.loads(text or "null")
        openapi.validate(method, path, response.status, content, closed=True)
        return response.status, content

    def sign_in(self, path="/console/sign_in", **body):
        response = self("POST", path, body)
        self.token, self.user = response["token"], response["user"]
        return self

    def invite(self, email, role, organization="org-helium-local-00000000"):
        """Invites a new user, and returns that user's console."""
        response = self("POST", f"/organizations/{organization}/invitations", {"invitations": [{"email": email, "role": role}]})
        token = response["invitations"][0]["link"].split("#token=")[1]
        return Console(self.cluster).sign_in("/console/invitation/accept", token=token, password=PASSWORD)

    def ticket(self, branch_path, **options):
        return self("POST", branch_path + "/sql_tickets", {"role_name": "neondb_owner", "database_name": "neondb"} | options)

    def open_sql(self, ticket, **parameters):
        client = Client(self.cluster.proxy_port).websocket()
        return client.send_cleartext_login(f"ticket={ticket['ticket']}", user="ticket", **parameters).ready()

    def sql(self, branch_path, query, **options):
        """Runs SQL whose last statement returns one row, in a session of its own. Returns the row's first value."""
        client = self.open_sql(self.ticket(branch_path, **options))
        try:
            return client.query(query).value()
        finally:
            client.socket.raw.socket.close()


def link_secret(cluster, *options):
    return cluster.helium("console", *options).splitlines()[-1].split("#link=")[1]


def operator_console(cluster):
    return Console(cluster).sign_in(link=link_secret(cluster))
