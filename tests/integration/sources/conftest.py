from harness.sources import own_api, servers  # noqa: F401
