#include "compute/catalog.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "auth/scram.h"

namespace helium::compute {
namespace {

constexpr const char* kQuietSettings = R"(
  SET log_statement = none; SET log_min_error_statement = panic; SET log_min_messages = panic; SET client_min_messages = error;
  SET pg_stat_statements.track = none; SET pgaudit.log = none; SET track_activities = off;
  SET search_path = pg_catalog; SET standard_conforming_strings = on; SET role = none; SET jit = off;
  SET default_transaction_read_only = off; SET default_transaction_isolation = 'read committed'; SET synchronous_commit = local;
  SET statement_timeout = 0; SET idle_session_timeout = 0; SET lock_timeout = '10s')";

constexpr const char* kListCatalog = R"(
  SET LOCAL client_encoding = UTF8;
  SELECT json_build_object(
    'lsn', CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_flush_lsn() END,
    'roles', ARRAY(SELECT json_build_object('name', rolname, 'oid', oid::int8, 'can_login', rolcanlogin,
                                            'has_password', rolpassword IS NOT NULL)
                   FROM pg_authid WHERE NOT rolsuper AND rolname !~ '^(pg_|helium_|cloud_admin$)' ORDER BY oid),
    'databases', ARRAY(SELECT json_build_object('name', datname, 'oid', oid::int8, 'owner', pg_get_userbyid(datdba))
                       FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1') ORDER BY oid)))";

// More roles than this do not fit into the copy of roles.
constexpr size_t kRolesCopyRows = wire::kRolesCopyBytes / 100;

constexpr const char* kReadRoles = R"(
  SELECT encode(namesend(rolname), 'hex'), CASE WHEN rolcanlogin THEN oid::int8 ELSE 0 END,
         greatest(least(extract(epoch FROM rolvaliduntil), 1e12), 0)::int8, rolpassword, {}
  FROM pg_authid r
  WHERE rolname <> 'cloud_admin' AND starts_with(rolpassword, 'SCRAM-SHA-256$')
        AND length(rolpassword) < 512 {}
  LIMIT {})";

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
  CatalogChange(PgConnection& connection, const nlohmann::json& change) : connection_(connection), change_(change) {}

  Status apply() {
    const std::string op = change_.value("op", "");
    if (op == "put_role") return put_role();
    if (op == "drop_role") return drop_role();
    if (op == "clear_passwords") return clear_passwords();
    if (op == "put_database") return put_database();
    if (op == "rename_database") return rename_database();
    if (op == "drop_database") return drop_database();
    return fail(ErrorCode::kInvalid, fmt::format("there is no change '{}'", op));
  }

 private:
  Status put_role() {
    HELIUM_ASSIGN(const SqlName role, role_name("name"));
    std::string options;
    if (const std::string verifier = change_.value("verifier", ""); !verifier.empty()) {
      if (!auth::parse_verifier(verifier)) return fail(ErrorCode::kInvalid, "\"verifier\" is no SCRAM-SHA-256 verifier");
      options = " PASSWORD " + sql_quoted(verifier, '\'');
    }
    HELIUM_ASSIGN(const bool exists, has("pg_authid WHERE rolname = " + role.literal()));
    if (exists) return run("ALTER ROLE " + role.identifier() + options);
    // Up to 15, who may create roles may make himself the operating system's user.
    HELIUM_ASSIGN(const bool is_harmless, has("current_setting('server_version_num') v WHERE v::int >= 160000"));
    return run(fmt::format("CREATE ROLE {} {} CREATEDB{}{}", role.identifier(),
                           change_.value("no_login", false) ? "NOLOGIN" : "LOGIN", is_harmless ? " CREATEROLE" : "", options));
  }
  Status drop_role() {
    HELIUM_ASSIGN(const SqlName role, role_name("name"));
    HELIUM_ASSIGN(const bool is_due, is_still_there("pg_authid", "rolname", role));
    return is_due ? run("DROP ROLE IF EXISTS " + role.identifier()) : Status();
  }
  Status clear_passwords() {
    return run("UPDATE pg_authid SET rolpassword = NULL WHERE rolpassword <> '' AND rolname <> 'cloud_admin'");
  }

  Status put_database() {
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    HELIUM_ASSIGN(const SqlName owner, role_name("owner"));
    HELIUM_ASSIGN(const bool has_owner, has("pg_authid WHERE rolname = " + owner.literal()));
    if (!has_owner) return fail(ErrorCode::kNotFound, fmt::format("there is no role {}", owner.identifier()));
    HELIUM_ASSIGN(const bool exists, has_database(database));
    if (exists) return run(fmt::format("ALTER DATABASE {} OWNER TO {}", database.identifier(), owner.identifier()));
    return run(fmt::format("CREATE DATABASE {} OWNER {}", database.identifier(), owner.identifier()));
  }
  Status rename_database() {
    HELIUM_ASSIGN(const SqlName from, database_name("name"));
    HELIUM_ASSIGN(const SqlName to, database_name("new_name"));
    HELIUM_ASSIGN(const bool is_due, has_database(from));
    if (is_due && from.text != to.text)
      return run(fmt::format("ALTER DATABASE {} RENAME TO {}", from.identifier(), to.identifier()));
    HELIUM_ASSIGN(const bool is_done, has_database(to));
    if (!is_done) return fail(ErrorCode::kNotFound, fmt::format("there is no database {}", from.identifier()));
    return {};
  }
  Status drop_database() {
    HELIUM_ASSIGN(const SqlName database, database_name("name"));
    HELIUM_ASSIGN(const bool is_due, is_still_there("pg_database", "datname", database));
    return is_due ? run(fmt::format("DROP DATABASE IF EXISTS {} WITH (FORCE)", database.identifier())) : Status();
  }
  // A drop may be repeated hours later, when something else has the name.
  Result<bool> is_still_there(std::string_view catalog, std::string_view column, const SqlName& name) {
    if (!change_.contains("oid")) return true;
    const std::string row = fmt::format("{} WHERE oid = {}", catalog, change_.at("oid").get<uint32_t>());
    HELIUM_ASSIGN(const bool is_renamed, has(fmt::format("{} AND {} <> {}", row, column, name.literal())));
    if (is_renamed) return fail(ErrorCode::kExists, fmt::format("PostgreSQL has another name for {}: drop it by SQL", name.identifier()));
    return has(row);
  }

  Result<SqlName> name(const char* field) const {
    SqlName given{change_.value(field, "")};
    if (!given.text.empty() && given.text.size() <= wire::kSqlNameBytes && !given.text.contains('\0')) return given;
    return fail(ErrorCode::kInvalid, fmt::format("\"{}\" must have 1 to {} bytes, and no zero byte", field, wire::kSqlNameBytes));
  }
  Result<SqlName> role_name(const char* field) {
    HELIUM_ASSIGN(SqlName role, name(field));
    HELIUM_ASSIGN(const bool is_superuser,
                  has(fmt::format("pg_authid r WHERE rolname = {} AND {}", role.literal(), kIsSuperuser)));
    if (!is_superuser && !wire::is_reserved_role(role.text) && !role.text.starts_with("pg_")) return role;
    return fail(ErrorCode::kInvalid, fmt::format("role {} is reserved, or a superuser: choose another", role.identifier()));
  }
  Result<SqlName> database_name(const char* field) const {
    HELIUM_ASSIGN(SqlName database, name(field));
    if (database.text != "postgres" && database.text != "template0" && database.text != "template1") return database;
    return fail(ErrorCode::kInvalid, fmt::format("database {} is reserved: choose another", database.identifier()));
  }

  Result<bool> has(const std::string& rows) {
    HELIUM_ASSIGN(const auto found, connection_.query("SELECT FROM " + rows));
    return !found.empty();
  }
  Result<bool> has_database(const SqlName& database) { return has("pg_database WHERE datname = " + database.literal()); }
  // The error has PostgreSQL's words and nothing of the statement.
  Status run(const std::string& sql) {
    const auto done = connection_.query(sql);
    if (done) return {};
    constexpr std::string_view kMark = "ERROR:  ";
    const size_t at = done.error().message.rfind(kMark);
    if (at == std::string::npos) return fail(ErrorCode::kUnavailable, "PostgreSQL ended the session");
    const std::string words = done.error().message.substr(at + kMark.size());
    return fail(ErrorCode::kExists, words.substr(0, words.find("\nLINE ")));
  }

  PgConnection& connection_;
  const nlohmann::json& change_;
};

}  // namespace

Result<PgConnection> connect_quietly(const HostPort& postgres) {
  Result<PgConnection> connection = PgConnection::connect(postgres, "postgres");
  if (!connection) connection = PgConnection::connect(postgres, "template1");
  if (connection) HELIUM_TRY(connection->query(kQuietSettings));
  return connection;
}

Status change_catalog(PgConnection& connection, std::string_view changes_json) {
  HELIUM_TRY(connection.query("SET client_encoding = UTF8"));
  try {
    const nlohmann::json body = nlohmann::json::parse(changes_json);
    for (const nlohmann::json& change : body.at("changes")) HELIUM_TRY(CatalogChange(connection, change).apply());
    return {};
  } catch (const nlohmann::json::exception&) {  // its text may quote a verifier
    return fail(ErrorCode::kInvalid, R"(the body must be {"changes": [{"op": …, "name": …}, …]})");
  }
}

Result<std::string> catalog_json(PgConnection& connection) {
  HELIUM_ASSIGN(const auto rows, connection.query(kListCatalog));
  return rows.at(0).at(0);
}

Result<std::vector<wire::LinkRole>> read_roles(PgConnection& connection, const std::optional<std::string>& name) {
  const std::string which = name ? " AND namesend(rolname) = " + sql_quoted("\\x" + *name, '\'') : "";
  HELIUM_ASSIGN(const auto rows, connection.query(fmt::format(kReadRoles, kIsSuperuser, which, kRolesCopyRows)));
  if (rows.size() == kRolesCopyRows) return fail(ErrorCode::kInvalid, "there are too many roles to keep a copy");
  std::vector<wire::LinkRole> roles;
  for (const std::vector<std::string>& row : rows) {
    if (auth::parse_verifier(row[3]))
      roles.push_back({row[0], static_cast<uint32_t>(std::stoul(row[1])), std::stoull(row[2]), row[3], row[4] == "t"});
  }
  return roles;
}

}  // namespace helium::compute
