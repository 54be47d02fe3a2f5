"""Goal: the temporary servers of copies and upgrades restrict a tenant's code as an endpoint does.
Method: a function of an ordinary role tries what an endpoint refuses, and stores the outcome. A copy calls it for a
materialized view, and an upgrade when it analyzes an index.
"""

import contextlib
import pathlib

import pytest

from harness.cluster import PG_DISTRIB_DIR, PG_VERSION, wait_until
from harness.control_plane import Branch, ControlPlaneCluster, as_admin
from harness.sandboxes import cluster_of_superusers

PROBE = """
CREATE EXTENSION dblink SCHEMA public;
CREATE ROLE app IN ROLE pg_write_all_data, pg_read_all_settings; GRANT CREATE ON SCHEMA public TO app;
SET ROLE app;
CREATE FUNCTION public.outcome_of(statement text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN EXECUTE statement; RETURN 'allowed'; EXCEPTION WHEN OTHERS THEN RETURN SQLERRM; END $$;
CREATE FUNCTION public.probe() RETURNS jsonb LANGUAGE sql AS $$
SELECT jsonb_build_object(
  'catalog', public.outcome_of('UPDATE pg_catalog.pg_group SET groname = groname WHERE false'),
  'connection', public.outcome_of('SELECT public.dblink_connect(''host=127.0.0.1 port=1 password=x'')')) $$;
CREATE MATERIALIZED VIEW public.seen_by_copy AS SELECT public.probe();
CREATE TABLE public.seen_by_upgrade (outcome jsonb);
CREATE FUNCTION public.store() RETURNS int LANGUAGE sql AS 'INSERT INTO public.seen_by_upgrade SELECT public.probe() RETURNING 1';
CREATE FUNCTION public.indexed(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.store(); END';
CREATE TABLE public.t AS SELECT 1 AS x; CREATE INDEX ON public.t (public.indexed(x));
TRUNCATE public.seen_by_upgrade"""

EXPECTED = {"catalog": "only a superuser can change a system catalog through a view",
            "connection": "a copy, an upgrade or an import cannot connect to another server"}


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


def test_a_copy_and_an_upgrade_run_the_tenants_code_as_an_endpoint_does(api):
    branch = api.project()
    as_admin(branch, PROBE)
    assert copy_schema(branch).sql("TABLE seen_by_copy") == EXPECTED

    if not (PG_DISTRIB_DIR / f"v{PG_VERSION + 1}").exists():
        pytest.skip("no later PostgreSQL: see scripts/pg_versions")
    api.cluster.helium("project", "upgrade", branch.project_id, "--to", str(PG_VERSION + 1))
    assert branch.sql("SELECT array_agg(DISTINCT outcome) FROM seen_by_upgrade") == [EXPECTED]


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
