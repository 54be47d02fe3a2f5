"""Installs, upgrades and removes the packages of scripts/package, on clean systems without a compiler.

Goal: a new user reaches a first query by following the documentation, an upgrade interrupts no query, and removing
Helium keeps the data.

Method: the commands come from docs/get-started/install.md and from the tutorial. Each test prints how long the way to the
first query took, without the download of Debian's packages. $HELIUM_TEST_PREVIOUS_PACKAGES names a directory with the
packages of the previous release. Without it, the upgrades start from the current programs.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import platform
import re
import subprocess
import tarfile
import time
import uuid

import packaging.version
import pytest
import yaml

from harness.cluster import ROOT, wait_until
from harness.debian_machine import one_worker_at_a_time, run_script
from test_guides import matches, parse

pytestmark = pytest.mark.long

PACKAGES = ROOT / "build-packages"
PREVIOUS = pathlib.Path(os.environ.get("HELIUM_TEST_PREVIOUS_PACKAGES", PACKAGES))
VERSION = (ROOT / "VERSION").read_text().strip()
RUN_ID = os.environ.get("PYTEST_XDIST_TESTRUNUID", uuid.uuid4().hex)
DAEMONS = "helium_control|helium_node|helium_proxy|storage_broker|pageserver|safekeeper"


@pytest.fixture(scope="module", autouse=True)
def build_packages():
    """Builds the packages once for all workers of this run."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    marker = ROOT / "build" / "packages_test_run"
    with one_worker_at_a_time():
        if not marker.exists() or marker.read_text() != RUN_ID:
            subprocess.run([ROOT / "scripts" / "deps", "systems"], check=True)
            subprocess.run([ROOT / "scripts" / "package"], check=True)
            marker.write_text(RUN_ID)


def documented(page, heading):
    """Returns the first shell block under a heading of a page."""
    section = (ROOT / "docs" / page).read_text().split(f"\n## {heading}\n")[1]
    return re.search(r"^```sh\n(.*?)^```", section, re.M | re.S)[1]


def follow_the_tutorial(machine, begin, user="root"):
    """Runs all steps in one shell, and compares the output with the page."""
    steps = parse((ROOT / "docs/get-started/first-project.md").read_text())
    script = "".join(f"{step.script}echo END_OF_STEP $(date +%s.%N)\n" for step in steps)
    (machine.root / "srv/tutorial.sh").write_text(script)
    output = machine.run(f"runuser -l {user} -c 'mkdir tutorial && cd tutorial && bash -e /srv/tutorial.sh'")
    results = re.findall(r"(.*?)END_OF_STEP (\S+)\n", output, re.S)
    for step, (printed, _) in zip(steps, results, strict=True):
        assert step.output is None or matches(step.output, printed), f"line {step.line} of the tutorial"
    first_query = next(float(end) for step, (_, end) in zip(steps, results) if step.script.startswith("psql"))
    print(f"HELIUM_SECONDS_TO_FIRST_QUERY={first_query - begin:.1f}")


def assert_sandboxed(machine, url):
    """Checks the user, the view of processes, the disk and the cgroup of the endpoint at `url`, which is a shell word."""
    def inside(command):
        return machine.run(f"""psql {url} -qAtc "CREATE TEMP TABLE o (line text); COPY o FROM PROGRAM '{command}'; TABLE o" """).split()

    user, = inside("id -u")
    assert int(user) > 2_000_000_000
    programs = inside("ps -eo comm")
    assert "postgres" in programs and "pageserver" not in programs
    assert inside("findmnt -no MAJ:MIN -T .")[0].startswith("7:"), "the data directory is on a loop device"
    assert re.search(r"/helium-[^/]+/ep-", machine.run(f"cat /proc/$(pgrep -o -u {user} postgres)/cgroup"))


def upgrade_under_load(run, upgrade):
    """Runs the command `upgrade` while clients write, both in open sessions and with a new connection each time."""
    script = rf"""
        url=$(helium project create load)
        pgbench -q -i "$url"
        started() {{ psql "$url" -Atc 'SELECT pg_postmaster_start_time()'; }}
        writes() {{ psql "$url" -Atc 'SELECT count(*) FROM pgbench_history'; }}
        wait_for_writes() {{ local goal=$(($(writes) + 200)); until [ "$(writes)" -ge $goal ]; do jobs -r | grep -q .; sleep 0.2; done; }}
        daemons() {{ pgrep -x '{DAEMONS}' | sort; }}
        before=$(started) old_daemons=$(daemons)
        trap 'cat open.log new.log' EXIT
        pgbench -n -c 2 -T 900 "$url" >open.log 2>&1 & open=$!
        pgbench -n -C -R 20 -T 900 "$url" >new.log 2>&1 & new=$!
        wait_for_writes
        {upgrade}
        wait_for_writes
        kill -ALRM $open $new  # pgbench then ends as it does after its time limit
        wait $open; wait $new
        [ "$(started)" = "$before" ]
        # The previous proxy exits shortly after its last session.
        for _ in $(seq 300); do daemons | grep -qxF "$old_daemons" || break; sleep 0.2; done
        if daemons | grep -xF "$old_daemons"; then exit 1; fi
        psql "$url" -Atc 'SELECT sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts), count(*) FROM pgbench_history'
    """
    output = run(script)
    acknowledged = sum(map(int, re.findall(r"transactions actually processed: (\d+)", output)))
    assert f"\nt|{acknowledged}\n" in output and output.count("failed transactions: 0 ") == 2


def test_the_checksums_match_and_each_package_has_the_version():
    listed = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=PACKAGES, text=True).splitlines()
    names = {line.removesuffix(": OK") for line in listed}
    assert len(names) == 10 and names == {path.name for path in PACKAGES.iterdir()} - {"SHA256SUMS"}
    assert {name for name in names if VERSION not in name} <= {f"pytest_helium-{packaging.version.Version(VERSION)}-py3-none-any.whl"}
    for deb in PACKAGES.glob("*.deb"):
        assert subprocess.check_output(["dpkg-deb", "--field", deb, "Version"], text=True).strip() == VERSION.replace("-", "~")


def validation_errors(sbom):
    modules = subprocess.check_output([ROOT / "scripts/npm_packages", "tests/sbom_validator"], text=True).strip()
    return json.loads(subprocess.check_output(["node", ROOT / "tests/sbom_validator/validate.cjs"], input=json.dumps(sbom), text=True,
                                              env=os.environ | {"NODE_PATH": modules}))


def read_sbom(package):
    """Returns the package's bill of materials, and how it includes each component."""
    sbom = json.loads(pathlib.Path(f"{package}.cdx.json").read_text())
    assert sbom["metadata"]["component"]["version"] == VERSION
    return sbom, {each["name"]: each["properties"][0]["value"] for each in sbom["components"]}


@pytest.mark.parametrize("pattern, openssl, postgresql", [("helium_*.deb", "required", "required"), ("*-linux-*.tar.gz", "bundled", "required"),
                                                          ("*-image-*.tar", "bundled", "bundled")])
def test_the_sbom_has_what_is_shipped_and_no_build_tools(pattern, openssl, postgresql):
    sbom, inclusion = read_sbom(next(PACKAGES.glob(pattern)))
    assert validation_errors(sbom) is None and validation_errors(sbom | {"components": [{"name": "without a type"}]})
    assert (inclusion["libssl3"], inclusion["libcurl4"], inclusion["postgresql-15"]) == (openssl, openssl, postgresql)
    console = set(json.loads((ROOT / "console/package.json").read_text())["dependencies"]) - {"esbuild"}
    for name in (*console, "scheduler", "nlohmann-json3-dev", "libcli11-dev", "libboost1.81-dev"):
        assert inclusion[name] == "compiled-in"
    assert not {"esbuild", "typescript", "libgtest-dev"} & set(inclusion)


@pytest.mark.parametrize("pattern, unpack", [("helium_*.deb", 'dpkg-deb --extract "$0" .'), ("*-linux-*.tar.gz", 'tar -xf "$0"')], ids=["deb", "tarball"])
def test_the_sbom_matches_the_files_of_its_package(pattern, unpack, temp_dir):
    package = next(PACKAGES.glob(pattern))
    sbom, inclusion = read_sbom(package)
    subprocess.run(["sh", "-c", unpack, package], cwd=temp_dir, check=True)
    prefix = next(temp_dir.glob("*/lib/helium")).parents[1]
    files = {str(path.relative_to(prefix)): path.read_bytes() for path in prefix.glob("lib/helium/**/*") if path.is_file()}
    assert ({each["name"]: each["hashes"][0]["content"] for each in sbom["metadata"]["component"]["components"]}
            == {name: hashlib.sha256(content).hexdigest() for name, content in files.items()})
    assert json.loads((prefix / "share/doc/helium/sbom.cdx.json").read_text()) == sbom
    assert all(any((prefix / "share/doc/helium/licenses" / name).iterdir()) for name in ("react", "nlohmann-json3-dev", "gcc"))
    assert ("micromamba" in inclusion) == bool(files.pop("lib/helium/micromamba", None))
    # A program contains the name of each library that it loads, even with dlopen().
    named = {found.decode() for name, content in files.items() if "/libraries/" not in name
             for found in re.findall(rb"\0(lib[\w+-]+\.so\.[\d.]+)(?=\0)", content)}
    listed = subprocess.run(["dpkg-query", "--listfiles", *filter(re.compile("lib|zlib").match, inclusion)], capture_output=True, text=True).stdout
    of_gcc = {"libstdc++.so.6", "libgcc_s.so.1"}
    assert inclusion["gcc"] == "bundled" and all(f"lib/helium/libraries/{name}" in files for name in of_gcc)
    assert "libcurl.so.4" in named and named - of_gcc <= set(map(os.path.basename, listed.splitlines()))


def test_the_deb_on_debian_12(make_machine):
    machine = make_machine("bookworm", [(PACKAGES, "/srv/packages")])
    machine.run("apt-get install --download-only /srv/packages/helium_*.deb")
    machine.boot()
    begin = time.time()
    machine.run("cd /srv/packages\n" + documented("get-started/install.md", "Debian 12"))
    follow_the_tutorial(machine, begin)
    machine.run("! command -v cc g++")
    assert "not active" in machine.run("systemctl --quiet is-active helium || echo not active"), "the tutorial stops the unit"

    machine.run("cd / && helium start && systemctl is-active helium && helium doctor && test ! -e /root/tutorial/.helium")
    assert "helium.service" in machine.run("cat /proc/$(pgrep -x pageserver)/cgroup")
    count = "psql \"$(helium branch connection-string main)\" -Atc 'SELECT count(*) FROM product'"
    assert machine.run(count) == "2\n"
    assert_sandboxed(machine, '"$(helium branch connection-string main)"')
    assert "sudo" in machine.run("cd /tmp && runuser -u nobody helium status", check=False).stderr
    assert "--keep-endpoints" in machine.run("man helium-restart") and "helium-project" in machine.run("man helium")
    assert "_helium" in machine.run("set +eu; . /usr/share/bash-completion/bash_completion; __load_completion helium; complete -p helium")

    machine.shut_down()
    machine.boot()
    assert machine.run(count) == "2\n", "the cluster starts at boot"

    for verb in ("remove", "purge"):
        machine.run(f"apt-get {verb} helium && test ! -e /usr/lib/helium && ! pgrep -x '{DAEMONS}|compute_ctl'")
    machine.run("apt-get install /srv/packages/helium_*.deb && helium start")
    assert machine.run(count) == "2\n", "removing the package keeps the data"

    # The installation guide recommends this mode for a machine that cannot create sandboxes.
    machine.run("helium stop && rm -r /var/lib/helium/cluster && helium init --isolation none && helium start && "
                'psql "$(helium project create shop)" -c SELECT')
    assert machine.run("ps -o user:20= -p $(pgrep -P $(pgrep -x compute_ctl) postgres)").strip() == "helium-pg"
    assert set(machine.run("ps -o ruser:20= -C pageserver,safekeeper,storage_broker,helium_proxy").split()) == {"helium-storage", "helium-proxy"}


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the emulator is for x86-64")
def test_the_deb_isolates_tenants_by_default(make_machine):
    """A container has the host's kernel and cgroup version, so this machine runs Debian's kernel, with systemd and cgroup v2."""
    machine = make_machine("bookworm", [(PACKAGES, "/srv/packages")])
    machine.run("apt-get install /srv/packages/helium_*.deb && apt-get install --no-install-recommends linux-image-cloud-amd64 curl jq")
    common = """
        cluster=/var/lib/helium/cluster
        trap '[ $? = 0 ] || tail -n 8 $cluster/control.log $cluster/endpoints/*/*.log' EXIT
        eventually() { for _ in $(seq 60); do "$@" && return; sleep 2; done; false; }
        is_frozen() { grep -qx 'frozen 1' /sys/fs/cgroup/helium-*/ep-*/cgroup.events; }
        sql() { eventually psql "$(cat url)" -Atc "$1"; }  # An emulated start can take longer than the proxy waits.
    """
    machine.run_on_own_kernel(common + r"""
        helium init
        helium start
        helium project create shop >url
        sql "CREATE UNLOGGED TABLE u (id bigint); COPY u FROM PROGRAM 'id -u'"
        helium doctor | grep 'runs in its own sandbox'
        started=$(sql 'SELECT pg_postmaster_start_time()')
        curl -fsX PATCH -H "Authorization: Bearer $(helium api-key create test)" --json '{"endpoint": {"suspend_timeout_seconds": 2}}' \
          "http://127.0.0.1:7480/api/v2/projects/$(jq -r .tenant_id $cluster/endpoints/*/endpoint.json)/endpoints/$(ls $cluster/endpoints)"
        eventually is_frozen
        systemctl daemon-reload
        systemctl reload helium
        grep -x '100000 100000' /sys/fs/cgroup/helium-*/ep-*/cpu.max
        [ "$(sql 'SELECT pg_postmaster_start_time()')" = "$started" ]
        eventually is_frozen
    """)
    # The unlogged table shows that the shutdown has stopped the frozen endpoint cleanly.
    machine.run_on_own_kernel(common + """
        [ "$(sql 'TABLE u')" -gt 2000000000 ]
    """)


def test_the_deb_is_upgraded_under_load(make_machine):
    machine = make_machine("bookworm", [(PACKAGES, "/srv/packages"), (PREVIOUS, "/srv/previous")])
    machine.run("for dir in packages previous; do apt-get install --download-only /srv/$dir/helium_*.deb; done")
    machine.boot()
    machine.run("apt-get install /srv/previous/helium_*.deb && helium init && helium start")
    service = machine.run("systemctl show --value -p MainPID helium").strip()
    upgrade = documented("operations/upgrade-helium.md", "Upgrade the Debian package")
    # apt would skip a package whose version is installed.
    upgrade_under_load(machine.run, "(cd /srv/packages\n" + upgrade.replace("install", "install --reinstall") + ")")
    assert machine.run("helium --version") == f"helium {VERSION}\n"
    assert machine.run(f"systemctl is-active helium && readlink /proc/{service}/exe") == "active\n/usr/lib/helium/helium\n"
    assert "replaced" not in machine.run("helium doctor")
    assert_sandboxed(machine, '"$(helium branch connection-string main)"')


def test_the_tarball_on_debian_13(make_machine):
    machine = make_machine("trixie", [(PACKAGES, "/srv/packages"), (PREVIOUS, "/srv/previous")])
    machine.run("apt-get install --download-only postgresql jq && useradd --create-home dev")
    machine.boot()
    begin = time.time()
    install = documented("get-started/install.md", "Other Linux systems")
    machine.run("cd /srv/packages\n" + install)
    follow_the_tutorial(machine, begin, user="dev")
    machine.run("! command -v cc g++ && man helium-project >/dev/null")
    # Only the included libcurl can report this, because the system has none.
    s3 = machine.run("AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b helium init --object-store s3://bucket/prefix "
                     "--s3-endpoint http://127.0.0.1:1 && helium start --no-endpoints && helium doctor", check=False)
    assert "127.0.0.1" in s3.stdout + s3.stderr and "libcurl" not in s3.stdout + s3.stderr
    machine.run("helium stop -m immediate || true; rm -rf .helium /opt/helium /usr/local/bin/helium")

    machine.run(f"(cd /srv/previous\n{install}) && helium init && helium start")
    upgrade = documented("operations/upgrade-helium.md", "Upgrade the tarball")
    upgrade_under_load(machine.run, "ln -s /srv/packages/helium-*.tar.gz .\n" + upgrade)
    assert machine.run("helium --version") == f"helium {VERSION}\n"


class Container:
    """Runs an image with runc, as Docker does by default: with its capabilities, and with 64 MB in /dev/shm."""

    CAPABILITIES = ["CAP_" + name for name in "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW "
                    "SETFCAP SETGID SETPCAP SETUID SYS_CHROOT".split()]

    def __init__(self, packages, directory, volume):
        self.bundle, self.runc = directory / "bundle", ["runc", "--root", directory / "runc"]
        self.name = f"{directory.parent.name}-{directory.name}"
        with tarfile.open(next(packages.glob("helium-*-image-*.tar"))) as archive:
            archive.extractall(directory / "image")
        docker = json.loads((directory / "image/manifest.json").read_text())[0]
        assert all((directory / "image" / blob).exists() for blob in (docker["Config"], *docker["Layers"]))
        self.tags = docker["RepoTags"]
        subprocess.run(["umoci", "unpack", "--image", f"{directory}/image:{self.tags[0]}", self.bundle], check=True)
        config = json.loads((self.bundle / "config.json").read_text())
        config["process"] |= {"terminal": False, "rlimits": [],
                              "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), self.CAPABILITIES)}
        config["mounts"] = [mount for mount in config["mounts"] if mount["destination"] != "/var/lib/helium"]
        config["mounts"].append({"destination": "/var/lib/helium", "source": str(volume), "type": "bind", "options": ["rbind"]})
        (self.bundle / "config.json").write_text(json.dumps(config))

    @contextlib.contextmanager
    def running(self, health_check):
        process = subprocess.Popen([*self.runc, "run", "--bundle", self.bundle, self.name], stdin=subprocess.DEVNULL)
        try:
            wait_until(lambda: process.poll() is not None or self.run(health_check, check=False).returncode == 0, 120, interval=0.3)
            yield self
            subprocess.run([*self.runc, "kill", self.name, "TERM"], check=True)
            assert process.wait(180) == 0
        finally:
            subprocess.run([*self.runc, "delete", "--force", self.name], capture_output=True)

    def run(self, script, check=True):
        return run_script([*self.runc, "exec", self.name], script, 600, check)


def test_the_image_under_a_container_runtime(temp_dir):
    service = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]["helium"]
    health_check = " ".join(service["healthcheck"]["test"][1:])
    volume = temp_dir / "volume"
    volume.mkdir()
    begin = time.time()
    with Container(PREVIOUS, temp_dir / "previous", volume).running(health_check) as container:
        url = container.run("helium project create shop").strip()
        container.run(f"psql '{url}' -c 'CREATE TABLE written (id int GENERATED ALWAYS AS IDENTITY)'")
        print(f"HELIUM_SECONDS_TO_FIRST_QUERY={time.time() - begin:.1f}")
        # Replacing a container stops it, so the writer ends with an error. Each line of the file is an acknowledged commit.
        container.run(f"(while psql '{url}' -qAtc 'INSERT INTO written DEFAULT VALUES RETURNING id'; do :; done) "
                      ">/var/lib/helium/acknowledged 2>/dev/null & until [ -s /var/lib/helium/acknowledged ]; do sleep 0.1; done")
        wait_until(lambda: len((volume / "acknowledged").read_text().split()) >= 50, 120)
    with Container(PACKAGES, temp_dir / "current", volume).running(health_check) as container:
        assert f":-{container.tags[0]}}}" in service["image"]
        assert container.run("helium --version") == f"helium {VERSION}\n"
        stored = container.run(f"psql '{url}' -Atc 'TABLE written'").split()
        assert set((volume / "acknowledged").read_text().split()) <= set(stored)
        container.run("helium doctor && ! command -v cc g++")
