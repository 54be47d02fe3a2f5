"""Builds a container image from the programs under test, and from this machine's PostgreSQL and libraries.

It has the paths and the environment of the Dockerfile, which install/test_packages.py tests. It takes seconds to build,
because it needs no Debian package.
"""

import hashlib
import io
import json
import pathlib
import re
import shutil
import subprocess
import tarfile

from harness.cluster import BIN, PG_BIN, PG_VERSION, ROOT

PROGRAMS = ["helium", "helium_control", "helium_node", "helium_proxy", "helium_diff", "helium_follower", "helium_transfer", "compute_ctl", "pageserver",
            "safekeeper", "storage_broker", "libhelium_vfs.so"]
SYSTEM_PROGRAMS = ["sh", "env", "timeout", "cat", "rm", "sleep", "sync", "touch", "locale", "curl", "jq", "etcd"]
SYSTEM_DIRS = [PG_BIN.parent, f"/usr/share/postgresql/{PG_VERSION}", "/usr/share/zoneinfo", "/usr/lib/locale/C.utf8"]
TEXT_FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\ndaemon:x:1:1::/nonexistent:/bin/sh\nbin:x:2:2::/nonexistent:/bin/sh\n"
                  "postgres:x:100:100::/nonexistent:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/sh\n",
    "etc/group": "root:x:0:\ndaemon:x:1:\nbin:x:2:\npostgres:x:100:\nnogroup:x:65534:\n",
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}


def _add(archive, name, content=b"", **fields):
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    for field, value in fields.items():
        setattr(entry, field, value)
    archive.addfile(entry, io.BytesIO(content))


def _without_jit(entry):
    return None if re.search("llvmjit|/bitcode|/pgxs", entry.name) else entry


def _write_layer(path):
    files = {f"usr/lib/helium/{name}": BIN / name for name in PROGRAMS}
    files |= {f"usr/bin/{name}": shutil.which(name) for name in SYSTEM_PROGRAMS}
    files["usr/local/bin/pod_start"] = ROOT / "packaging/pod_start"
    linked = [*files.values(), *PG_BIN.iterdir(), *(each for each in (PG_BIN.parent / "lib").glob("*.so") if "llvmjit" not in each.name)]
    for library in re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", *linked], capture_output=True, text=True).stdout):
        if library.startswith(f"{BIN.resolve()}/"):
            files[f"usr/lib/helium/libraries/{pathlib.Path(library).name}"] = library
        else:  # The image has no ld.so.cache, so a library must be in a default directory.
            default = library if re.match("(/usr)?/lib", library) else f"/lib/{pathlib.Path(library).name}"
            files["usr/" + default.lstrip("/").removeprefix("usr/")] = library
    links = {"bin": "usr/bin", "lib": "usr/lib", "lib64": "usr/lib64", "usr/bin/helium": "../lib/helium/helium", "usr/bin/psql": str(PG_BIN / "psql")}
    with tarfile.open(path, "w") as layer:
        _add(layer, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
        _add(layer, "root", type=tarfile.DIRTYPE, mode=0o700)
        for name, source in files.items():
            _add(layer, name, pathlib.Path(source).read_bytes(), mode=0o755)
        for directory in SYSTEM_DIRS:
            layer.add(directory, filter=_without_jit)
        for name, text in TEXT_FILES.items():
            _add(layer, name, text.encode())
        for name, target in links.items():
            _add(layer, name, type=tarfile.SYMTYPE, linkname=target)


def write_image(path, variants):
    """Writes an archive in the format of `docker save`. `variants` maps each image's name to its further environment variables.
    The default command sleeps, so that an image can also hold a pod's namespaces."""
    layer = path.with_suffix(".layer")
    _write_layer(layer)
    with open(layer, "rb") as content:
        digest = hashlib.file_digest(content, "sha256").hexdigest()
    environment = ["PATH=/usr/local/bin:/usr/bin", *re.search("(?m)^ENV (.*)", (ROOT / "Dockerfile").read_text())[1].split()]
    common = {"os": "linux", "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
              "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}
    with tarfile.open(path, "w") as image:
        image.add(layer, "layer.tar")
        manifest = []
        for number, (name, variables) in enumerate(variants.items()):
            _add(image, f"{number}.json", json.dumps(common | {"config": {"Env": environment + variables, "Cmd": ["sleep", "infinity"]}}).encode())
            manifest.append({"Config": f"{number}.json", "RepoTags": [name], "Layers": ["layer.tar"]})
        _add(image, "manifest.json", json.dumps(manifest).encode())
    layer.unlink()
