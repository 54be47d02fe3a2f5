"""Projects and databases have the locale that was chosen for them (docs/guides/locales.md)."""

import pytest

from changes.masking_support import Copy
from harness.cluster import PG_DISTRIB_DIR
from harness.control_plane import ControlPlaneCluster
from harness.stock_server import each_version_with_default

SORT = "SELECT string_agg(name, ' ' ORDER BY name) FROM unnest(ARRAY['Zoe', 'de', 'Öre', 'Bob']) name"
BY_CODE_POINT, ENGLISH, SWEDISH = "Bob Zoe de Öre", "Bob de Öre Zoe", "Bob de Zoe Öre"


def icu(name):
    return {"locale": name, "locale_provider": "icu"}


def database(name, **fields):
    return {"database": {"name": name, "owner_name": "neondb_owner"} | fields}


def has_icu(version):
    return b"ucol_open" in (PG_DISTRIB_DIR / f"v{version}/bin/postgres").read_bytes()


def orders(branch, *names):
    return [branch.sql(SORT, dbname=name) for name in names]


def test_a_project_passes_its_locale_on_unless_a_database_has_its_own(api):
    branch = api.project(**icu("en-US"))
    assert icu("en-US").items() <= branch.response["databases"][0].items()
    api.cluster.helium("database", "create", "sweden", "--project", branch.project_id, "--locale", "sv-SE", "--locale-provider", "icu")
    assert orders(branch, "neondb", "template1", "sweden") == [ENGLISH, ENGLISH, SWEDISH]
    listed = api("GET", branch.path + "/databases")["databases"]
    assert [(each["locale"], each["locale_provider"]) for each in listed] == [("en-US", "icu"), ("sv-SE", "icu")]
    assert branch.sql("SELECT count(*) FROM pg_database WHERE datcollversion = pg_database_collation_actual_version(oid)") == 2

    projects = api("GET", "/projects?limit=400")["projects"]
    for fields, reason in (({"locale": "xx_XX.UTF-8"}, "not available"), (icu("xx-YY"), "not available"),
                           ({"locale_provider": "icu"}, "required"), ({"locale": "/dev/null/data"}, "name of a locale"),
                           ({"locale": "en", "locale_provider": "builtin"}, "builtin")):
        assert reason in api.expect_error(400, "POST", "/projects", {"project": fields})
        assert reason in api.expect_error(400, "POST", branch.path + "/databases", database("other", **fields))
    assert len(api("GET", "/projects?limit=400")["projects"]) == len(projects)


@pytest.mark.long
@each_version_with_default(None)
def test_branches_copies_and_upgrades_keep_the_locales(make_cluster_of, version):
    api = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api
    # The tests' pg_upgrade 19 runs a server with another version of ICU than its endpoints have.
    uses_icu = 15 <= version < 18 and has_icu(version)
    chosen = icu("en-US") if uses_icu else {"locale": "C", "locale_provider": "builtin" if version >= 18 else "libc"}
    branch = api.project(pg_version=version, **chosen)
    own = {"locale": "C.UTF-8", "locale_provider": "builtin" if version == 17 else "libc"}
    api("POST", branch.path + "/databases", database("plain", **own))

    def check(each):
        each.sql("CREATE DATABASE later")
        each.sql("CREATE DATABASE restored TEMPLATE template0")
        default = ENGLISH if uses_icu else BY_CODE_POINT
        assert orders(each, "neondb", "later", "restored", "plain") == [default, default, default, BY_CODE_POINT]
        locales = {row["name"]: {field: row[field] for field in chosen} for row in api("GET", each.path + "/databases")["databases"]}
        assert locales == dict.fromkeys(("neondb", "later", "restored"), chosen) | {"plain": own}

    check(branch.child())
    check(Copy(branch, kind="schema_only").branch())
    for newer in (each for each in range(version + 1, 20) if (PG_DISTRIB_DIR / f"v{each}").exists()):
        upgraded = api.cluster.run("project", "upgrade", branch.project_id, "--to", str(newer), check=False, timeout=900)
        if has_icu(newer) or not uses_icu:
            assert upgraded.returncode == 0, upgraded.stderr
            return check(branch)
        assert "ICU is not supported" in upgraded.stderr
