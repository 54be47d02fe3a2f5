"""The stock clients of MCP and of Standard Webhooks, from tests/agent_clients."""

import contextlib
import functools
import json
import os
import subprocess

from harness.cluster import ROOT

DIR = ROOT / "tests" / "agent_clients"


@functools.cache
def agent_modules():
    return subprocess.check_output([ROOT / "scripts" / "npm_packages", "tests/agent_clients"], text=True).strip()


class McpClient:
    def __init__(self, process):
        self.process, self.called = process, set()
        self.connection = json.loads(process.stdout.readline())

    def send(self, tool, /, **arguments):
        print(json.dumps({"name": tool, "arguments": arguments}), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def __call__(self, tool, /, **arguments):
        """Calls a tool that must succeed, and returns its output."""
        result = self.send(tool, **arguments)
        assert result.get("isError") is False, (tool, arguments, result)
        assert json.loads(result["content"][0]["text"]) == result["structuredContent"]
        self.called.add(tool)
        return result["structuredContent"]

    def error(self, tool, /, **arguments):
        """Calls a tool that must fail, and returns the message."""
        result = self.send(tool, **arguments)
        assert result.get("isError"), (tool, arguments, result)
        return result["structuredContent"]["error"]["message"]


@contextlib.contextmanager
def mcp_client(url, key, mode="auto"):
    with subprocess.Popen(["node", DIR / "mcp_client.mjs", agent_modules(), url, mode], text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, env=os.environ | {"HELIUM_API_KEY": key}) as process:
        try:
            yield McpClient(process)
        finally:
            process.kill()


def verify_webhooks(*requests):
    """Takes (secret, body, headers) for each request. Returns whether each has a valid signature."""
    text = json.dumps([{"secret": secret, "body": body, "headers": headers} for secret, body, headers in requests])
    return json.loads(subprocess.check_output(["node", DIR / "verify_webhooks.mjs", agent_modules()], input=text, text=True))
