#include "compute/agent/adoption/object_owners.h"

#include <algorithm>
#include <fmt/format.h>
#include "common/wire/source/adopted_roles.h"

namespace helium::agent {
namespace {

struct OwnedCatalog {
  std::string_view name, owner_column, acl_column = "";
  // SQL conditions on a row: the object is reassigned, and pg_shdepend records its owner.
  std::string_view is_reassigned = "oid >= 16384", has_dependency = "true";
};

constexpr OwnedCatalog kLocalCatalogs[] = {
    {"pg_namespace", "nspowner", "nspacl", "(oid >= 16384 OR nspname = 'public') AND nspname !~ '^pg_'"},
    {"pg_class", "relowner", "relacl", "oid >= 16384", "relkind NOT IN ('i', 'I', 't', 'c')"},
    {"pg_type", "typowner", "typacl", "oid >= 16384",
     "typtype = 'm' AND current_setting('server_version_num')::int < 170000 OR NOT EXISTS ("
     "SELECT FROM pg_depend WHERE classid = 'pg_type'::regclass AND objid = changed.oid AND deptype = 'i')"},
    {"pg_proc", "proowner", "proacl",
     "oid >= 16384 AND (prokind = 'a' OR prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted))"},
    {"pg_largeobject_metadata", "lomowner", "lomacl", "true"},
    {"pg_foreign_server", "srvowner", "srvacl"},
    {"pg_default_acl", "defaclrole", "defaclacl"},
    {"pg_user_mapping", "umuser"},
    {"pg_collation", "collowner"},
    {"pg_conversion", "conowner"},
    {"pg_operator", "oprowner"},
    {"pg_opclass", "opcowner"},
    {"pg_opfamily", "opfowner"},
    {"pg_publication", "pubowner"},
    {"pg_statistic_ext", "stxowner"},
    {"pg_ts_config", "cfgowner"},
    {"pg_ts_dict", "dictowner"},
};

constexpr const char* kThisDatabase = "(SELECT oid FROM pg_database WHERE datname = current_database())";

// Returns for each catalog the OIDs of the members of extensions and of their parts, such as indexes and row types.
constexpr const char* kListExtensionObjects = R"(
  WITH RECURSIVE members AS (
    SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND deptype = 'e'
    UNION SELECT d.classid, d.objid FROM members m
      JOIN pg_depend d ON (refclassid, refobjid) = (m.classid, m.objid) AND deptype IN ('a', 'i'))
  SELECT classid::regclass, array_agg(objid) FROM members GROUP BY 1)";

// A row is locked only if a prepared transaction has changed it. Such an object stays with cloud_admin.
constexpr const char* kReassignCatalog = R"(
  WITH changed AS (
    UPDATE {catalog} SET {owner} = {successor} {acl} WHERE ctid = ANY (ARRAY(
      SELECT ctid FROM {catalog} WHERE {owner} = 10 AND {is_reassigned} AND oid <> ALL ('{excluded}')
      FOR UPDATE SKIP LOCKED))
    RETURNING *)
  INSERT INTO pg_shdepend
    SELECT {database}, replace('{catalog}', '_metadata', '')::regclass, oid, 0, 'pg_authid'::regclass, {successor}, 'o'
    FROM changed WHERE {has_dependency};)";

// A function that stays with cloud_admin may use tables and functions that an ordinary role can now replace.
constexpr const char* kClearSecurityDefiner = R"(
  UPDATE pg_proc SET prosecdef = false WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pg_proc p WHERE oid >= 16384 AND proowner = 10 AND prosecdef
      AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (p.tableoid, p.oid, 'e'))
    FOR UPDATE SKIP LOCKED));)";

constexpr const char* kReassignColumnsAndPolicies = R"(
  UPDATE pg_attribute SET attacl = {1} WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pg_attribute
    WHERE attrelid = ANY (ARRAY(SELECT oid FROM pg_class WHERE relowner = {0})) AND attacl IS NOT NULL
    FOR UPDATE SKIP LOCKED));
  WITH changed AS (
    UPDATE pg_policy SET polroles = array_replace(polroles, 10::oid, {0}::oid) WHERE 10 = ANY (polroles) RETURNING oid)
  INSERT INTO pg_shdepend SELECT {2}, 'pg_policy'::regclass, oid, 0, 'pg_authid'::regclass, {0}, 'r' FROM changed)";

// Returns an SQL expression for the ACL in `column`, with the successor in the place of cloud_admin. An empty ACL stays
// as it is, because ARRAY() would give it no dimension, which PostgreSQL rejects.
std::string reassigned_acl(std::string_view column) {
  return fmt::format(R"(
    CASE WHEN cardinality({0}) > 0 THEN ARRAY(
      SELECT regexp_replace(item::text, '^cloud_admin(?==)|(?<=/)cloud_admin$',
                            replace({1}::regrole::text, chr(92), repeat(chr(92), 2)), 'g')::aclitem
      FROM unnest({0}) item) ELSE {0} END)",
                     column, wire::kSuccessorOid);
}

// `database` is SQL for pg_shdepend.dbid, and `excluded` is the text of an array of OIDs.
std::string reassignment(const OwnedCatalog& catalog, std::string_view database, std::string_view excluded) {
  const std::string acl = catalog.acl_column.empty()
                              ? ""
                              : fmt::format(", {} = {}", catalog.acl_column, reassigned_acl(catalog.acl_column));
  return fmt::format(fmt::runtime(kReassignCatalog), fmt::arg("catalog", catalog.name),
                     fmt::arg("owner", catalog.owner_column), fmt::arg("successor", wire::kSuccessorOid),
                     fmt::arg("acl", acl), fmt::arg("is_reassigned", catalog.is_reassigned),
                     fmt::arg("excluded", excluded), fmt::arg("database", database),
                     fmt::arg("has_dependency", catalog.has_dependency));
}

}  // namespace

Status reassign_local_objects(PgConnection& connection) {
  HELIUM_ASSIGN(const auto members, connection.query(kListExtensionObjects));
  std::string sql;
  for (const OwnedCatalog& catalog : kLocalCatalogs) {
    const auto found = std::ranges::find_if(members, [&](const auto& row) { return row[0] == catalog.name; });
    sql += reassignment(catalog, kThisDatabase, found == members.end() ? "{}" : found->at(1));
  }
  sql += kClearSecurityDefiner;
  sql += fmt::format(kReassignColumnsAndPolicies, wire::kSuccessorOid, reassigned_acl("attacl"), kThisDatabase);
  HELIUM_TRY(connection.query(sql));
  return {};
}

Status reassign_shared_objects(PgConnection& connection) {
  HELIUM_TRY(connection.query(
      reassignment({"pg_database", "datdba", "datacl", "datname NOT IN ('template0', 'template1')"}, "0", "{}") +
      reassignment({"pg_tablespace", "spcowner", "spcacl"}, "0", "{}")));
  return {};
}

}  // namespace helium::agent
