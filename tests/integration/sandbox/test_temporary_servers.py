"""Goal: the temporary servers of copies and upgrades restrict a tenant's code and preload libraries as an endpoint does.
Method: a function of an ordinary role tries what an endpoint refuses, and stores the outcome. A copy calls it for a
materialized view, and an upgrade when it analyzes an index.
"""

import contextlib
import pathlib
import subprocess

import pytest

from harness.cluster import PG_DISTRIB_DIR, PG_VERSION, wait_until
from harness.control_plane import Branch, ControlPlaneCluster, as_admin
from harness.sandboxes import cluster_of_superusers

PROBE = """
CREATE EXTENSION dblink SCHEMA public;
CREATE ROLE app IN ROLE pg_write_all_data, pg_read_all_settings; GRANT CREATE ON SCHEMA public TO app;
SET ROLE app;
CREATE FUNCTION public.outcome_of(statement text) RETURNS text SET exit_on_error = off LANGUAGE plpgsql AS $$
BEGIN EXECUTE statement; RETURN 'allowed'; EXCEPTION WHEN OTHERS THEN RETURN SQLERRM; END $$;
CREATE FUNCTION public.probe() RETURNS jsonb LANGUAGE sql AS $$
SELECT jsonb_build_object(
  'catalog', public.outcome_of('UPDATE pg_catalog.pg_group SET groname = groname WHERE false'),
  'connection', public.outcome_of('SELECT public.dblink_connect(''host=127.0.0.1 port=1 password=x'')'),
  'libraries', split_part(current_setting('shared_preload_libraries'), ',', 1),
  'their setting', (SELECT setting FROM pg_settings WHERE name = 'auto_explain.log_format'),
  'workers', current_setting('max_worker_processes'),
  'other setting', current_setting('app.key', true)) $$;
CREATE MATERIALIZED VIEW public.seen_by_copy AS SELECT public.probe();
CREATE TABLE public.seen_by_upgrade (outcome jsonb);
CREATE FUNCTION public.store() RETURNS int LANGUAGE sql AS 'INSERT INTO public.seen_by_upgrade SELECT public.probe() RETURNING 1';
CREATE FUNCTION public.indexed(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.store(); END';
CREATE TABLE public.t AS SELECT 1 AS x; CREATE INDEX ON public.t (public.indexed(x));
TRUNCATE public.seen_by_upgrade"""

EXPECTED = {"catalog": "only a superuser can change a system catalog through a view",
            "connection": "a copy, an upgrade or an import cannot connect to another server",
            "libraries": "auto_explain", "their setting": "json", "workers": "0", "other setting": None}

# A library that refuses to load unless it is preloaded, like pgaudit. It fits every version of PostgreSQL, because it
# returns the magic block of PL/pgSQL.
WATCHER = """
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
extern char pkglib_path[], process_shared_preload_libraries_in_progress;
void* Pg_magic_func(void) {
  char path[2000];
  snprintf(path, sizeof path, "%s/plpgsql.so", pkglib_path);
  return ((void* (*)(void))dlsym(dlopen(path, RTLD_NOW), "Pg_magic_func"))();
}
void _PG_init(void) { if (!process_shared_preload_libraries_in_progress) exit(1); }
const int* pg_finfo_watched(void) { static const int version = 1; return &version; }
long watched(void* call) { return 7; }
"""


@pytest.fixture(params=["none", pytest.param("tenants", marks=pytest.mark.long)])
def api(request, make_cluster_of):
    if request.param == "none":
        yield make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api
    else:
        with cluster_of_superusers(is_isolated=True) as cluster:
            yield cluster.api


def copy_schema(branch, **options):
    request = branch.branch_request(init_source="schema-only")
    return Branch(branch.api, branch.api("POST", f"{branch.project}/branches", request, **options))


def test_a_copy_and_an_upgrade_run_the_tenants_code_as_an_endpoint_does(api, temp_dir, request):
    branch, libraries = api.project(), "auto_explain"
    has_watcher = request.node.callspec.id == "none"  # A sandbox does not see the test's directory.
    if has_watcher:
        temp_dir.chmod(0o755)
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", temp_dir / "watcher.so"], input=WATCHER, text=True, check=True)
        libraries += f",{temp_dir}/watcher"
    api.cluster.helium("project", "set", branch.project_id, "-c", f"shared_preload_libraries={libraries}", "-c", "app.key=secret")
    api("POST", branch.endpoint + "/restart")
    as_admin(branch, "ALTER SYSTEM SET auto_explain.log_format = json")
    wait_until(lambda: "json" in "".join(path.read_text() for path in branch.dir.glob("postgresql.auto.conf")))
    as_admin(branch, """CREATE EXTENSION tcn; CREATE TABLE public.jobs (); ALTER TABLE public.jobs ENABLE ROW LEVEL SECURITY;
                        ALTER EXTENSION tcn ADD TABLE public.jobs""")
    as_admin(branch, PROBE)
    copy = copy_schema(branch)
    assert copy.sql("TABLE seen_by_copy") == EXPECTED
    assert copy.sql("SELECT array_agg(extname ORDER BY extname) FROM pg_extension") == ["dblink", "plpgsql"]

    if not (PG_DISTRIB_DIR / f"v{PG_VERSION + 1}").exists():
        pytest.skip("no later PostgreSQL: see scripts/pg_versions")
    if has_watcher:
        as_admin(branch, f"CREATE FUNCTION public.watched() RETURNS int LANGUAGE c AS '{temp_dir}/watcher'")
    api.cluster.helium("project", "upgrade", branch.project_id, "--to", str(PG_VERSION + 1))
    assert branch.sql("SELECT array_agg(DISTINCT outcome) FROM seen_by_upgrade") == [EXPECTED]
    assert not has_watcher or branch.sql("SELECT watched()") == 7


@pytest.mark.long
@pytest.mark.parametrize("is_isolated", [False, True], ids=["none", "tenants"])
def test_the_server_of_a_copy_has_compute_limits(is_isolated):
    def cgroups_of_loaders():
        found = []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if b"helium_copy_loader slow_to_copy" in (process / "cmdline").read_bytes():
                    found.append((process / "cgroup").read_text())
        return [each for each in found if cgroup in each and "/job-" in each]

    with cluster_of_superusers(is_isolated, settings={"compute-limits": "true"}) as cluster:
        cgroup, branch = cluster.init_options[cluster.init_options.index("--compute-cgroup") + 1], cluster.api.project()
        branch.sql("CREATE DATABASE slow_to_copy")
        branch.sql("CREATE MATERIALIZED VIEW v AS SELECT pg_sleep(3600 * (session_user = 'helium_copy_loader')::int)::text",
                   dbname="slow_to_copy")
        copy = copy_schema(branch, wait=False)
        wait_until(cgroups_of_loaders, 120, "the copy's server to appear in the cgroup of a job")
        cluster.helium("masking", "cancel", copy.id, "--project", branch.project_id)
        cluster.api.finish(copy.response, "failed")
