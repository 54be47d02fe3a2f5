"""Fixtures for a cluster whose object store is a bucket of the S3 server in s3_server.py."""

import pytest

from s3_server import S3Server


def write_keys(path, key_id, secret):
    path.touch(0o600)
    path.write_text(f"AWS_ACCESS_KEY_ID={key_id}\nAWS_SECRET_ACCESS_KEY={secret}\n")
    return str(path)


def s3_options(server, directory, prefix="cluster"):
    """Returns the object store options for `helium init` or a daemon."""
    return ["--object-store", f"s3://{server.bucket}/{prefix}", "--s3-endpoint", server.endpoint,
            "--s3-keys-file", write_keys(directory / f"{prefix}.keys", server.key_id, server.secret)]


@pytest.fixture
def s3_server():
    with S3Server() as server:
        yield server


@pytest.fixture
def make_s3_cluster(s3_server, make_cluster, temp_dir):  # this order makes the server outlive the clusters
    """Like make_cluster, but with S3 as the object store. s3_server.keys(f"{name}/") lists the cluster's objects."""

    def make(name="cluster", init_options=(), **options):
        return make_cluster(name, init_options=[*s3_options(s3_server, temp_dir, name), *init_options], **options)

    return make
