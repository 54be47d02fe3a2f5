"""Lists PostgreSQL's own test suites and runs them against a running server.

The SQL files come from a source tree. The drivers (pg_regress, isolationtester) and modules come from the installation.
Files that the server itself reads or writes are in a copy that the server's user owns.
"""

import os
import pathlib
import re
import shutil
import subprocess

ISOLATION_DRIVER = "isolation/pg_isolation_regress"
NAMES = ["regress", "isolation", "contrib", "pgvector"]


class Installation:
    """The programs and libraries of one PostgreSQL installation."""

    def __init__(self, bin_dir, drivers=None, user="postgres"):
        self.bin = pathlib.Path(bin_dir)
        self.drivers = pathlib.Path(drivers) if drivers else self.bin.parent / "lib/pgxs/src/test"
        self.user = user if os.getuid() == 0 else None  # servers do not run as root

    def version(self):
        """The major version of the tools."""
        text = self.run(self.bin / "pg_dump", "--version", check=True, capture_output=True, text=True).stdout
        return int(re.search(r"\d+", text).group(0))

    def run(self, *command, **options):
        if self.user:
            options |= {"user": self.user, "group": self.user, "extra_groups": []}
        return subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, **options)


class Server:
    """The server against which a suite runs."""

    def __init__(self, installation, port, user):
        self.installation = installation
        self.port = port
        self.user = user

    def tool(self, name, *arguments, database="postgres", **options):
        env = os.environ | {"PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGUSER": self.user, "PGDATABASE": database}
        return self.installation.run(self.installation.bin / name, *arguments, env=env, capture_output=True, text=True,
                                     cwd="/", **options)

    def rows(self, query, database="postgres"):
        result = self.tool("psql", "-qAtX", "-F", "\t", "-v", "ON_ERROR_STOP=1", "-c", query, database=database)
        if result.returncode != 0:
            raise RuntimeError(f"{query}: {result.stderr.strip()}")
        return [line.split("\t") for line in result.stdout.splitlines()]

    def databases(self):
        return [row[0] for row in self.rows("SELECT datname FROM pg_database WHERE datallowconn ORDER BY oid")]


class Suite:
    """One call of pg_regress. `tests` is a list of names or a schedule file. `settings` are required server
    settings."""

    def __init__(self, name, source, tests, driver="regress/pg_regress", options=(), settings=None):
        self.settings = settings or {}
        self.name = name
        self.source = pathlib.Path(source)
        self.tests = tests
        self.driver = driver
        self.options = list(options)

    def run(self, server, work, files=()):
        """Returns the tests that ran and the names of those whose output differs. Diffs go to work/regression.diffs."""
        installation = server.installation
        shutil.copytree(self.source, work)
        for file in files:
            shutil.copy(file, work)
        if installation.user:
            subprocess.run(["chown", "-R", installation.user, work], check=True)
        tests = [f"--schedule={work}/{self.tests}"] if isinstance(self.tests, str) else self.tests
        result = installation.run(
            installation.drivers / self.driver, f"--bindir={installation.bin}", f"--dlpath={work}", f"--inputdir={work}",
            f"--outputdir={work}", "--host=127.0.0.1", f"--port={server.port}", f"--user={server.user}",
            f"--dbname={self.name}", "--max-concurrent-tests=20", *self.options, *tests, cwd=work, capture_output=True,
            text=True)
        (work / "output").write_text(result.stdout + result.stderr)
        ran = re.findall(r"^(?:test |     )(\S+)\s+\.\.\. (ok|FAILED|failed \(ignored\))", result.stdout, re.M)
        tap = re.findall(r"^(ok|not ok) \d+\s+[-+] (\S+)", result.stdout, re.M)  # since PostgreSQL 16
        outcomes = [(name, outcome == "ok") for name, outcome in ran] + [(name, outcome == "ok") for outcome, name in tap]
        if not outcomes:
            raise RuntimeError(f"{self.name} did not run: {result.stdout[-2000:]}{result.stderr[-2000:]}")
        return len(outcomes), [name for name, good in outcomes if not good]


def make_list(makefile, variable):
    """Returns the words of a Makefile variable."""
    return " ".join(re.findall(rf"^{variable}\s*\+?=(.*)$", makefile.read_text().replace("\\\n", " "), re.M)).split()


def contrib_suites(source):
    """Yields the suites of all contrib modules. Six of them need Debian's postgresql-plperl or -plpython3."""
    for makefile in sorted(source.glob("contrib/*/Makefile")):
        for variable, prefix, driver in (("REGRESS", "contrib", "regress/pg_regress"), ("ISOLATION", "isolation", ISOLATION_DRIVER)):
            # skip tests that depend on the build
            tests = [name for name in make_list(makefile, variable) if not name.startswith("$")]
            words = make_list(makefile, f"{variable}_OPTS")
            files = [makefile.with_name(pathlib.Path(word).name) for word in words if word.endswith(".conf")]
            settings = {name: value.strip("'") for file in files for name, value in re.findall(r"^(\S+) = (.*)$", file.read_text(), re.M)}
            if tests:
                yield Suite(f"{prefix}_{makefile.parent.name}", makefile.parent, tests, driver,
                            [word for word in words if word.startswith("--load-extension")], settings)


def build_regress_library(source, include, directory):
    """Builds regress.so, which has the C functions of the core suite and is not in any package."""
    library = directory / "regress.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", *headers(source, include), '-DDLSUFFIX=".so"', "-o", library,
                    source / "src/test/regress/regress.c"], check=True)
    return library


def headers(source, include):
    """Returns the include options. The server's own minor version comes first, because later headers call functions
    that the server lacks. Generated headers come from the package."""
    return ["-I", source / "src/include", "-I", include]


def copy_with_pgvector(bin_dir, pgvector, include_options, directory):
    """Copies the installation and builds pgvector into the copy. Returns the copy's bin directory."""
    config = {}
    for line in subprocess.run([bin_dir / "pg_config"], check=True, capture_output=True, text=True).stdout.splitlines():
        name, _, value = line.partition(" = ")
        config[name] = value
    # PostgreSQL finds its files relative to its executable, so the copy must keep the relative paths of both trees.
    root = pathlib.Path(os.path.commonpath([config["BINDIR"], config["SHAREDIR"]]))
    for place in ("BINDIR", "PKGLIBDIR", "SHAREDIR"):
        shutil.copytree(config[place], directory / pathlib.Path(config[place]).relative_to(root), dirs_exist_ok=True)
    library = directory / pathlib.Path(config["PKGLIBDIR"]).relative_to(root) / "vector.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-ftree-vectorize", "-fassociative-math", "-fno-signed-zeros",
                    "-fno-trapping-math", *include_options, "-o", library, *sorted((pgvector / "src").glob("*.c")), "-lm"], check=True)
    extension = directory / pathlib.Path(config["SHAREDIR"]).relative_to(root) / "extension"
    shutil.copy(pgvector / "vector.control", extension)
    version = re.search(r"default_version = '(.*)'", (pgvector / "vector.control").read_text()).group(1)
    shutil.copy(pgvector / "sql/vector.sql", extension / f"vector--{version}.sql")
    return directory / pathlib.Path(config["BINDIR"]).relative_to(root)


def chosen(names, source, pgvector):
    """Returns the suites of the groups `names`, with the largest suite first."""
    suites = []
    if "regress" in names:
        suites.append(Suite("regression", source / "src/test/regress", "parallel_schedule"))
    if "isolation" in names:
        suites.append(Suite("isolation_regression", source / "src/test/isolation", "isolation_schedule", ISOLATION_DRIVER))
    if "contrib" in names:
        suites += contrib_suites(source)
    if "pgvector" in names and pgvector:
        suites.append(Suite("contrib_regression_vector", pgvector / "test",
                            sorted(file.stem for file in (pgvector / "test/sql").glob("*.sql")),
                            options=["--load-extension=vector"]))
    return suites
