#include "compute/agent/server/catalog.h"

#include <fmt/format.h>

#include "common/auth/scram.h"
#include "common/base/project_template.h"
#include "common/pg/token_role.h"
#include "compute/agent/postgres/drop_in_use.h"
#include "compute/agent/postgres/inherited_secrets.h"
#include "compute/agent/postgres/owner_role.h"
#include "compute/agent/postgres/superuser_removal.h"
#include "compute/agent/server/statistics.h"
#include "compute/agent/server/token_functions.h"
#include "common/base/text/json.h"

namespace helium::agent {
namespace {

constexpr size_t kErrorBytesShown = 4096;

constexpr const char* kNoLoggingSettings = R"(
  SET log_statement = none; SET log_min_error_statement = panic; SET log_min_messages = panic; SET client_min_messages = error;
  SET pg_stat_statements.track = none; SET pgaudit.log = none; SET track_activities = off;
  SET search_path = pg_catalog; SET standard_conforming_strings = on; SET role = none; SET jit = off;
  SET default_transaction_read_only = off; SET default_transaction_isolation = 'read committed'; SET synchronous_commit = local;
  SET statement_timeout = 0; SET idle_session_timeout = 0; SET lock_timeout = '10s')";

// An SQL expression for the SCRAM verifier in a pg_authid row. It yields '' if the role has no password, or has an MD5
// password, which Helium does not support.
constexpr const char* kUsableVerifier =
    "CASE WHEN starts_with(rolpassword, 'SCRAM-SHA-256$') AND length(rolpassword) < 512 THEN rolpassword ELSE '' END";

// The database postgres is listed only if it is the only one and belongs to a tenant, as on some branches of a source.
constexpr const char* kListCatalog = R"(
  WITH RECURSIVE privileged AS (SELECT oid FROM ({4}) r
                                UNION SELECT member FROM pg_auth_members JOIN privileged p ON p.oid = roleid)
  SELECT json_build_object(
    'lsn', {0},
    'roles', ARRAY(SELECT json_build_object('name', rolname, 'oid', oid::int8, 'can_login', rolcanlogin,
                                            'has_password', rolpassword IS NOT NULL, 'verifier', {1},
                                            'is_privileged', oid IN (TABLE privileged))
                   FROM pg_authid WHERE (NOT rolsuper OR {3}) AND rolname !~ '^(pg_|helium_|cloud_admin$)'
                   ORDER BY oid LIMIT {2}),
    'databases', ARRAY(SELECT json_build_object('name', datname, 'oid', oid::int8, 'owner', pg_get_userbyid(datdba),
                                                'locale_provider', CASE j ->> 'datlocprovider' WHEN 'i' THEN 'icu'
                                                                   WHEN 'b' THEN 'builtin' ELSE 'libc' END,
                                                'locale', left(coalesce(j ->> 'datlocale', j ->> 'daticulocale',
                                                                        datcollate::text), 100))
                       FROM pg_database d, row_to_json(d) j WHERE datname NOT IN ('template0', 'template1') AND (datname <> 'postgres' OR datdba <> 10 AND NOT EXISTS (
        SELECT FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1')))
      ORDER BY oid LIMIT {2})))";

// The role list that a suspending endpoint saves for the proxy (wire::kRolesCopy) cannot hold more roles than this.
constexpr size_t kRolesCopyRows = wire::kRolesCopyBytes / 100;

constexpr const char* kReadRoles = R"(
  SELECT encode(namesend(rolname), 'hex'), CASE WHEN rolcanlogin THEN oid::int8 ELSE 0 END,
         greatest(least(extract(epoch FROM rolvaliduntil), 1e12), 0)::int8, rolpassword, {}
  FROM pg_authid r
  WHERE rolname <> 'cloud_admin' AND starts_with(rolpassword, 'SCRAM-SHA-256$')
        AND length(rolpassword) < 512 {}
  LIMIT {})";

// Lists the grants of the operation "grant_tables". The role must not be able to make a superuser run its code. So it
// gets no right to create triggers or objects in existing schemas, and no right on the tables of extensions.
constexpr const char* kListGrants = R"(
  WITH schemas AS (SELECT oid FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)')
  SELECT 'USAGE ON SCHEMA ' || oid::regnamespace FROM schemas
  UNION ALL
  SELECT CASE relkind WHEN 'S' THEN 'USAGE, SELECT' ELSE 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE' END
         || ' ON ' || oid::regclass
  FROM pg_class c WHERE relkind IN ('r', 'p', 'v', 'm', 'S') AND relnamespace IN (TABLE schemas)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e'))";

std::string sql_quoted(std::string_view text, char quote) {
  std::string out(1, quote);
  for (const char c : text) out.append(c == quote ? 2 : 1, c);
  return out + quote;
}

struct SqlName {
  std::string text;
  std::string identifier() const { return sql_quoted(text, '"'); }
  std::string literal() const { return sql_quoted(text, '\''); }
};

class CatalogChange {
 public:
  CatalogChange(const EndpointSpec& spec, PgConnection& connection, const nlohmann::json& change)
      : spec_(spec), postgres_(spec.pg_address), connection_(connection), change_(change) {}

  Status apply() {
    const std::string op = change_.value("op", "");
    if (op == "put_role") return put_role(RoleKind::kOwner);
    if (op == "put_editor_role") return put_role(RoleKind::kEditor);
    if (op == "put_token_role") return put_role(RoleKind::kToken);
    if (op == "put_token_functions") return run_in_database(token_functions_sql());
    if (op == "grant_public_schema") return grant_public_schema();
    if (op == "set_password") return set_password();
    if (op == "drop_role") return drop_role();
    if (op == "clear_passwords") return clear_passwords();
    if (op == "clear_secrets") return clear_secrets();
    if (op == "remove_superusers") return remove_superusers(spec_, connection_);
    if (op == "put_database") return put_database();
    if (op == "rename_database") return rename_database();
    if (op == "drop_database") return drop_database();
    if (op == "grant_tables") return grant_tables();
    if (op == "put_statements_function") return run_without_event_triggers(connection_, statements_function_sql());
    return fail(ErrorCode::kInvalid, fmt::format("unknown catalog operation '{}'", op));
  }

  // Gives the locale in this "put_database" to all databases of the template, so that later databases inherit it. They
  // are still empty, and the catalogs always sort as in the C locale, so no index has to be rebuilt. pg_upgrade changes
  // template0 in the same way. The call may be repeated.
  Status set_template_locale() {
    const std::string provider = change_.value("locale_provider", ""), locale = change_.value("locale", "");
    if (locale.empty() || (provider == "libc" && locale == "C.UTF-8")) return {};
    const char* columns = "datcollate = collcollate, datctype = collctype";
    if (provider != "libc") {
      columns = spec_.pg_version >= 17 ? "datlocprovider = collprovider, datlocale = colllocale"
                                       : "datlocprovider = collprovider, daticulocale = colliculocale";
    }
    // Creating a collation checks the locale, and yields its standard name and its version. Only the user's database
    // gets the version. PostgreSQL would otherwise refuse to copy template1 after an update of ICU or glibc.
    return run(
        fmt::format("CREATE COLLATION pg_temp.chosen (provider = {}, locale = {});"
                    "UPDATE pg_database d SET {}{} FROM pg_collation WHERE collnamespace = pg_my_temp_schema();"
                    "DROP COLLATION pg_temp.chosen",
                    literal("locale_provider"), literal("locale"), columns,
                    spec_.pg_version >= 15 ? ", datcollversion = CASE WHEN d.oid >= 16384 THEN collversion END" : ""));
  }

  // Gives the template's database and role the names in this "put_database", which is one of `changes`. Each keeps its
  // name if one of `changes` puts that name. The call may be repeated.
  Status rename_template_objects(const nlohmann::json& changes) {
    const auto puts = [&](const char* op, const char* name) {
      return std::any_of(changes.begin(), changes.end(), [&](const nlohmann::json& each) {
        return each.value("op", "") == op && each.value("name", "") == name;
      });
    };
    if (!puts("put_role", kTemplateOwner)) {
      HELIUM_ASSIGN(const SqlName owner, role_name("owner"));
      HELIUM_TRY(rename_if_possible("ROLE", "pg_authid WHERE rolname = ", {kTemplateOwner}, owner));
    }
    if (puts("put_database", kTemplateDatabase)) return {};
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    return rename_if_possible("DATABASE", "pg_database WHERE datname = ", {kTemplateDatabase}, database);
  }

 private:
  enum class RoleKind { kOwner, kEditor, kToken };

  Status rename_if_possible(const char* kind, const char* rows_named, const SqlName& from, const SqlName& to) {
    HELIUM_ASSIGN(const bool exists, has_rows(rows_named + from.literal()));
    HELIUM_ASSIGN(const bool is_taken, has_rows(rows_named + to.literal()));
    if (!exists || is_taken) return {};
    return run(fmt::format("ALTER {} {} RENAME TO {}", kind, from.identifier(), to.identifier()));
  }

  Status put_role(RoleKind kind) {
    HELIUM_ASSIGN(const SqlName role, role_name("name"));
    std::string options;
    if (const std::string verifier = change_.value("verifier", ""); !verifier.empty()) {
      if (!auth::parse_verifier(verifier))
        return fail(ErrorCode::kInvalid, "\"verifier\" is not a SCRAM-SHA-256 verifier");
      options = " PASSWORD " + sql_quoted(verifier, '\'');
    }
    HELIUM_ASSIGN(const bool exists, has_rows("pg_authid WHERE rolname = " + role.literal()));
    HELIUM_TRY(check_unchanged("pg_authid", "rolname", role, kUsableVerifier, change_.value("verifier", "")));
    if (exists) return run("ALTER ROLE " + role.identifier() + options);
    const char* const login = change_.value("no_login", false) ? "NOLOGIN" : "LOGIN";
    if (kind == RoleKind::kToken) return run(fmt::format("CREATE ROLE {} {}{}", role.identifier(), login, options));
    // Up to PostgreSQL 15, a role with CREATEROLE can gain the rights of the operating system user.
    const std::string create = fmt::format("CREATE ROLE {} {} CREATEDB{}{}", role.identifier(), login,
                                           spec_.pg_version >= 16 ? " CREATEROLE" : "", options);
    if (kind == RoleKind::kEditor) return run(create);
    HELIUM_TRY(apply_owner_rights(connection_, spec_));
    HELIUM_TRY(run("BEGIN; " + create));
    HELIUM_TRY(add_owner(connection_, spec_, role.literal()));
    return run("COMMIT");
  }
  // Sets a role's password verifier, but only if the current one equals the change's field "replaces". The role is
  // identified by its oid, because its name may be invalid UTF-8.
  Status set_password() {
    return run(fmt::format("UPDATE pg_authid SET rolpassword = nullif({}, '') WHERE {} = {} AND (NOT rolsuper OR {}) "
                           "AND rolname <> 'cloud_admin' AND oid = {}",
                           literal("verifier"), kUsableVerifier, literal("replaces"), kOwnersAreSuperusers,
                           change_.at("oid").get<uint32_t>()));
  }
  Status drop_role() {
    HELIUM_ASSIGN(const SqlName role, role_name("name"));
    HELIUM_ASSIGN(const uint32_t oid, find_oid("pg_authid", "rolname", role));
    return oid != 0 ? drop_role_in_use(postgres_, oid) : Status();
  }
  Status clear_secrets() {
    if (spec_.will_clear_secrets) HELIUM_TRY(apply_all_rights(connection_, spec_));
    return clear_inherited_secrets(postgres_, connection_);
  }
  Status clear_passwords() {
    HELIUM_TRY(run("UPDATE pg_authid SET rolpassword = NULL WHERE rolpassword <> '' AND rolname <> 'cloud_admin'"));
    // The inherited statistics have the parent's statement texts, with their comments. The function is declared here,
    // because the extension need not exist in this database.
    HELIUM_ASSIGN(const bool has_statements, has_rows("pg_settings WHERE name = 'pg_stat_statements.max'"));
    if (!has_statements) return {};
    return run_without_event_triggers(connection_, R"(
        CREATE FUNCTION pg_temp.reset_statements() RETURNS void LANGUAGE c
          AS 'pg_stat_statements', 'pg_stat_statements_reset';
        SELECT pg_temp.reset_statements();
        DROP FUNCTION pg_temp.reset_statements())");
  }

  Status put_database() {
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    HELIUM_ASSIGN(const SqlName owner, role_name("owner"));
    HELIUM_ASSIGN(const bool has_owner, has_rows("pg_authid WHERE rolname = " + owner.literal()));
    if (!has_owner) return fail(ErrorCode::kNotFound, fmt::format("role {} does not exist", owner.identifier()));
    HELIUM_ASSIGN(const bool exists, has_database(database));
    HELIUM_TRY(check_unchanged("pg_database", "datname", database, "pg_get_userbyid(datdba)", owner.text));
    if (exists) return run(fmt::format("ALTER DATABASE {} OWNER TO {}", database.identifier(), owner.identifier()));
    return run(
        fmt::format("CREATE DATABASE {} OWNER {}{}", database.identifier(), owner.identifier(), locale_options()));
  }
  // PostgreSQL allows a locale that differs from the template's only with template0.
  std::string locale_options() const {
    if (!change_.contains("locale")) return "";
    const std::string provider = change_.value("locale_provider", "");
    const char* const option = provider == "icu" ? "ICU_LOCALE" : provider == "builtin" ? "BUILTIN_LOCALE" : "LOCALE";
    return fmt::format(" TEMPLATE template0{} {} {}",
                       spec_.pg_version >= 15 ? " LOCALE_PROVIDER " + literal("locale_provider") : "", option,
                       literal("locale"));
  }
  Status rename_database() {
    HELIUM_ASSIGN(const SqlName from, database_name("name"));
    HELIUM_ASSIGN(const SqlName to, database_name("new_name"));
    HELIUM_ASSIGN(const bool has_old_name,
                  has_rows(fmt::format("pg_database WHERE datname = {}{}", from.literal(), and_oid())));
    if (has_old_name && from.text != to.text)
      return run(fmt::format("ALTER DATABASE {} RENAME TO {}", from.identifier(), to.identifier()));
    HELIUM_ASSIGN(const bool has_new_name,
                  has_rows(fmt::format("pg_database WHERE datname = {}{}", to.literal(), and_oid())));
    if (!has_new_name) return fail(ErrorCode::kNotFound, fmt::format("database {} does not exist", from.identifier()));
    return {};
  }
  Status drop_database() {
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    HELIUM_ASSIGN(const uint32_t oid, find_oid("pg_database", "datname", database));
    return oid != 0 ? drop_database_in_use(postgres_, oid) : Status();
  }

  Status grant_tables() {
    HELIUM_ASSIGN(const SqlName database, name("name"));
    HELIUM_ASSIGN(const SqlName role, role_name("owner"));
    HELIUM_ASSIGN(const bool exists, has_database(database));
    if (!exists) return fail(ErrorCode::kNotFound, fmt::format("database {} does not exist", database.identifier()));
    HELIUM_ASSIGN(PgConnection connection, connect_without_logging(postgres_, database.text));
    HELIUM_ASSIGN(const auto grants, run_api_statement(connection, kListGrants));
    // The role creates its objects in the schema of its own name, which only its own search_path includes.
    std::string sql = fmt::format("GRANT CONNECT, TEMPORARY ON DATABASE {1} TO {0}; "
                                  "CREATE SCHEMA IF NOT EXISTS AUTHORIZATION {0};",
                                  role.identifier(), database.identifier());
    for (const std::vector<std::string>& grant : grants)
      sql += fmt::format("GRANT {} TO {};", grant[0], role.identifier());
    return run_without_event_triggers(connection, sql);
  }

  // Lets the role in "owner" use the present and future tables and sequences of the schema public. The grants are made
  // as the database's owner, so they give away nothing that the owner could not.
  Status grant_public_schema() {
    HELIUM_ASSIGN(const SqlName role, role_name("owner"));
    return run_in_database(fmt::format(
        "SELECT set_config('role', pg_get_userbyid(datdba), true) FROM pg_database WHERE datname = current_database();"
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {0};"
        "GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO {0};"
        "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO {0};"
        "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT USAGE ON SEQUENCES TO {0};"
        "SET ROLE NONE",
        role.identifier()));
  }
  Status run_in_database(const std::string& sql) {
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    HELIUM_ASSIGN(const bool exists, has_database(database));
    if (!exists) return fail(ErrorCode::kNotFound, fmt::format("database {} does not exist", database.identifier()));
    HELIUM_ASSIGN(PgConnection connection, connect_without_logging(postgres_, database.text));
    return run_without_event_triggers(connection, sql);
  }
  static Status run_without_event_triggers(PgConnection& connection, const std::string& sql) {
    return without_event_triggers(connection, [&]() -> Status {
      HELIUM_TRY(run_api_statement(connection, sql));
      return {};
    });
  }

  // Returns the oid of the object that the change refers to, or 0 if it no longer exists. A change may be retried hours
  // later, when another object has the name.
  Result<uint32_t> find_oid(std::string_view catalog, std::string_view column, const SqlName& name) {
    const std::string has_name = fmt::format("{} = {}", column, name.literal());
    const std::string condition = change_.contains("oid") ? "true" + and_oid() : has_name;
    HELIUM_ASSIGN(const auto rows,
                  connection_.query(fmt::format("SELECT oid, {} FROM {} WHERE {}", has_name, catalog, condition)));
    if (rows.empty()) return 0;
    if (rows[0][1] == "t") return static_cast<uint32_t>(std::stoul(rows[0][0]));
    return fail(ErrorCode::kExists, fmt::format("{} was renamed in PostgreSQL", name.identifier()),
                "Make the change with SQL.");
  }
  // Checks that a requested change would not overwrite something that a user has done with SQL since the request. Only
  // changes with the field "replaces" (the expected old value) are checked. If the change has an oid, that object must
  // exist, and the SQL expression `value` must yield the old value or `new_value`. Otherwise the name must be unused,
  // or its object must already have `new_value`, as it does after an earlier attempt of the same change.
  Status check_unchanged(std::string_view catalog, std::string_view column, const SqlName& name, std::string_view value,
                         const std::string& new_value) {
    if (!change_.contains("replaces")) return {};
    HELIUM_ASSIGN(const uint32_t oid, find_oid(catalog, column, name));
    if (oid == 0 && !change_.contains("oid")) return {};
    const std::string new_literal = sql_quoted(new_value, '\'');
    const std::string old = change_.contains("oid") ? literal("replaces") : new_literal;
    HELIUM_ASSIGN(const bool is_as_expected,
                  has_rows(fmt::format("{} WHERE oid = {} AND {} IN ({}, {})", catalog, oid, value, old, new_literal)));
    if (is_as_expected) return {};
    return fail(ErrorCode::kExists,
                fmt::format("{} was created, changed or dropped with SQL in the meantime", name.identifier()),
                "Check its current state, and send the request again if it is still needed.");
  }
  std::string and_oid() const {
    return change_.contains("oid") ? fmt::format(" AND oid = {}", change_.at("oid").get<uint32_t>()) : "";
  }
  std::string literal(const char* field) const { return sql_quoted(change_.value(field, "").c_str(), '\''); }

  Result<SqlName> name(const char* field) const {
    SqlName given{change_.value(field, "")};
    if (!given.text.empty() && given.text.size() <= wire::kSqlNameBytes && !given.text.contains('\0')) return given;
    return fail(ErrorCode::kInvalid, fmt::format("\"{}\" must be 1 to {} bytes long and must not contain a zero byte",
                                                 field, wire::kSqlNameBytes));
  }
  Result<SqlName> role_name(const char* field) {
    HELIUM_ASSIGN(SqlName role, name(field));
    HELIUM_ASSIGN(const bool is_superuser, has_rows(fmt::format("pg_authid r WHERE rolname = {} AND {} AND NOT {}",
                                                                role.literal(), kIsSuperuser, kOwnersAreSuperusers)));
    if (!is_superuser && !wire::is_reserved_role(role.text) && !role.text.starts_with("pg_")) return role;
    return fail(ErrorCode::kInvalid, fmt::format("role {} is reserved or is a superuser", role.identifier()),
                "Choose another name.");
  }
  Result<SqlName> database_name(const char* field) const {
    HELIUM_ASSIGN(SqlName database, name(field));
    if (database.text != "postgres" && database.text != "template0" && database.text != "template1") return database;
    return fail(ErrorCode::kInvalid, fmt::format("database {} is reserved", database.identifier()),
                "Choose another name.");
  }

  Result<bool> has_rows(const std::string& rows) {
    HELIUM_ASSIGN(const auto found, connection_.query("SELECT FROM " + rows));
    return !found.empty();
  }
  Result<bool> has_database(const SqlName& database) {
    return has_rows("pg_database WHERE datname = " + database.literal());
  }
  Status run(const std::string& sql) {
    HELIUM_TRY(run_api_statement(connection_, sql));
    return {};
  }

  const EndpointSpec& spec_;
  const HostPort& postgres_;
  PgConnection& connection_;
  const nlohmann::json& change_;
};

// Prepares a project that is still as the template made it, so that `changes` find their first database and its owner.
Status adopt_template(const EndpointSpec& spec, PgConnection& connection, const nlohmann::json& changes) {
  HELIUM_TRY(apply_owner_rights(connection, spec));  // Makes the template's role a member of helium_owner.
  for (const nlohmann::json& change : changes) {
    if (change.value("op", "") != "put_database") continue;
    CatalogChange first_database(spec, connection, change);
    HELIUM_TRY(first_database.set_template_locale());
    return first_database.rename_template_objects(changes);
  }
  return {};
}

}  // namespace

Result<PgConnection> connect_without_logging(const HostPort& postgres) {
  Result<PgConnection> connection = connect_without_logging(postgres, "postgres");
  if (!connection) connection = connect_without_logging(postgres, "template1");
  return connection;
}

Result<PgConnection> connect_without_logging(const HostPort& postgres, const std::string& database) {
  Result<PgConnection> connection = PgConnection::connect(postgres, database);
  if (connection) HELIUM_TRY(connection->query(kNoLoggingSettings));
  return connection;
}

Result<PgConnection::Rows> run_api_statement(PgConnection& connection, const std::string& sql) {
  auto rows = connection.query(sql);
  if (rows) return rows;
  const std::optional<std::string>& error = connection.statement_error();
  if (!error) return fail(ErrorCode::kUnavailable, "PostgreSQL ended the session");
  return fail(ErrorCode::kExists, error->substr(0, std::min(error->find("\nLINE "), kErrorBytesShown)));
}

Status change_catalog(const EndpointSpec& spec, PgConnection& connection, std::string_view changes_json) {
  HELIUM_TRY(connection.query("SET client_encoding = UTF8"));
  try {
    const nlohmann::json body = parse_json(changes_json);
    // Skip a request that has already been applied. For this, the id of the last applied request is stored in
    // PostgreSQL, as a role setting of cloud_admin that has no other purpose.
    const std::string id = body.value("id", "");
    const char* setting = body.value("is_first_start", false) ? "helium.last_first_start" : "helium.last_change";
    if (!id.empty()) {
      HELIUM_ASSIGN(const auto settings,
                    connection.query("SELECT s FROM pg_db_role_setting, unnest(setconfig) s "
                                     "WHERE setrole = 'cloud_admin'::regrole AND starts_with(s, 'helium.')"));
      const auto is_set_to = [&](std::string_view value) {
        return std::ranges::count(settings, std::vector{fmt::format("{}={}", setting, value)}) > 0;
      };
      if (is_set_to(id)) return spec.will_clear_secrets ? apply_all_rights(connection, spec) : Status();
      if (is_set_to(kTemplateFirstStart)) HELIUM_TRY(adopt_template(spec, connection, body.at("changes")));
    }
    for (const nlohmann::json& change : body.at("changes")) HELIUM_TRY(CatalogChange(spec, connection, change).apply());
    if (!id.empty())
      HELIUM_TRY(connection.query(fmt::format("ALTER ROLE cloud_admin SET {} = {}", setting, sql_quoted(id, '\''))));
    return {};
  } catch (const nlohmann::json::exception&) {
    // The exception's message is not used, because it may quote a password verifier from the request.
    return fail(ErrorCode::kInvalid, R"(the body must be {"changes": [{"op": …, "name": …}, …]})");
  }
}

std::string catalog_query(std::string_view lsn) {
  return fmt::format(kListCatalog, lsn, kUsableVerifier, wire::kCatalogEntries, kOwnersAreSuperusers,
                     pg::kPrivilegedRoles);
}

// The flush LSN is read before the roles and databases, so the returned list includes all changes up to that LSN.
Result<std::string> catalog_json(PgConnection& connection) {
  constexpr const char* kLsn = "SELECT CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_flush_lsn() END";
  HELIUM_ASSIGN(const auto lsn, connection.query(kLsn));
  HELIUM_ASSIGN(const auto rows, connection.query("SET LOCAL client_encoding = UTF8; " +
                                                  catalog_query(sql_quoted(lsn.at(0).at(0), '\''))));
  return rows.at(0).at(0);
}

Result<std::vector<wire::LinkRole>> read_roles(const EndpointSpec& spec, PgConnection& connection,
                                               const std::optional<std::string>& name) {
  const std::string sql = fmt::format(kReadRoles, spec.owner_rights.superuser ? "false" : kIsSuperuser,
                                      name ? "AND namesend(rolname) = $1" : "", kRolesCopyRows);
  // The proxy requests a role for each request to /sql, and planning this query takes longer than running it.
  HELIUM_ASSIGN(const auto rows, name ? connection.query_prepared("read_role", sql, sql_quoted("\\x" + *name, '\''))
                                      : connection.query(sql));
  if (rows.size() == kRolesCopyRows)
    return fail(ErrorCode::kInvalid, "there are too many roles to save a copy of them");
  std::vector<wire::LinkRole> roles;
  for (const std::vector<std::string>& row : rows) {
    if (auth::parse_verifier(row[3]))
      roles.push_back({row[0], static_cast<uint32_t>(std::stoul(row[1])), std::stoull(row[2]), row[3], row[4] == "t"});
  }
  return roles;
}

}  // namespace helium::agent
