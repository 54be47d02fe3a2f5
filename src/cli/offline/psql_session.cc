#include "cli/offline/psql_session.h"

#include <fmt/format.h>
#include <getopt.h>

#include <cstdio>
#include <optional>
#include <sstream>

#include "common/pg/admin_session.h"
#include "common/process/process.h"

namespace helium::cli {
namespace {

// The maximum number of databases that are examined besides the one that psql connects to. The number is limited
// because each database needs its own connection.
constexpr size_t kOtherDatabasesChecked = 20;

// Looks for ways in which non-superuser roles ("tenants") could affect a superuser's session. Its columns are the
// fields of TenantFindings. One way is overloading: pg_catalog wins only among functions with identical argument types,
// and otherwise PostgreSQL takes the best match from any schema on the path. So the query finds a tenant's overloads of
// functions and operators in pg_catalog, or of those that a superuser owns in public.
constexpr const char* kFindingsQuery = R"(
  WITH callables (kind, name, schema, owner, arguments) AS (
    SELECT 'f', proname, pronamespace, proowner, proargtypes::text FROM pg_proc
    UNION ALL SELECT 'o', oprname, oprnamespace, oprowner, concat(oprleft, ' ', oprright) FROM pg_operator),
  visible AS (
    SELECT kind, name, arguments, rolsuper FROM callables JOIN pg_roles r ON r.oid = owner
    WHERE schema IN ('pg_catalog'::regnamespace, to_regnamespace('public'))),
  tenants AS (SELECT oid FROM pg_roles WHERE NOT rolsuper AND NOT starts_with(rolname, 'pg_')),
  theirs AS (
    SELECT datname FROM pg_database
    WHERE datdba IN (TABLE tenants) OR oid IN (SELECT dbid FROM pg_shdepend WHERE refobjid IN (TABLE tenants)))
  SELECT current_setting('server_encoding'), EXISTS (TABLE tenants),
    EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) setting
            WHERE setrole = 0 AND setting ~ '^(default_transaction_read_only|exit_on_error|[a-z_]+_timeout)='),
    EXISTS (SELECT FROM visible GROUP BY kind, name HAVING bool_or(rolsuper)
            AND count(DISTINCT arguments) > count(DISTINCT arguments) FILTER (WHERE rolsuper)),
    current_database() IN (TABLE theirs) AND EXISTS (TABLE pg_event_trigger),
    array_to_string(ARRAY(SELECT 'postgresql:///' || regexp_replace(encode(namesend(datname), 'hex'), '..', '%\&', 'g')
                          FROM theirs WHERE datname <> current_database() LIMIT 1000), ' '))";

struct TenantFindings {
  std::string encoding;
  bool has_tenants = false;          // The server has a role that is not a superuser.
  bool has_database_limits = false;  // ALTER DATABASE has set a timeout or similar for some database.
  bool has_overloads = false;
  // Event triggers exist, and a tenant owns this database or has objects or privileges in it.
  bool has_event_triggers = false;
  // URIs of the other databases that a tenant owns or has objects or privileges in.
  std::vector<std::string> other_databases;
};

// Runs kFindingsQuery in one database. Returns nullopt if psql fails.
std::optional<TenantFindings> examine_database(const std::vector<std::string>& arguments, const std::string& database,
                                               int pg_version) {
  // The socket directory is given as /proc/self/fd/N, but the child of run_program() does not inherit that descriptor.
  // So refer to it as /proc/PID/fd/N of this process.
  std::string host = arguments.at(2);
  if (host.starts_with("/proc/self/")) host.replace(6, 4, std::to_string(::getpid()));
  std::vector<std::string> probe{"/usr/bin/env",
                                 "PGOPTIONS=" + pg::admin_session_options(pg_version),
                                 "PGCLIENTENCODING=SQL_ASCII",
                                 "psql",
                                 "-XAtqw",
                                 "-F",
                                 " ",
                                 "-h",
                                 host,
                                 "-p",
                                 arguments.at(4),
                                 "-U",
                                 "cloud_admin",
                                 "-c",
                                 kFindingsQuery};
  if (!database.empty()) probe.insert(probe.end(), {"-d", database});
  const Result<process::ProgramResult> result = process::run_program(probe, "");
  if (!result || result->status != 0) return std::nullopt;
  TenantFindings found;
  std::istringstream columns(result->output);
  columns >> found.encoding;
  for (bool* flag : {&found.has_tenants, &found.has_database_limits, &found.has_overloads, &found.has_event_triggers}) {
    std::string value;
    columns >> value;
    *flag = value != "f";
  }
  for (std::string uri; columns >> uri;) found.other_databases.push_back(uri);
  return found;
}

}  // namespace

PsqlTarget parse_psql_target(std::vector<std::string> arguments) {
  // Declare only those of psql's long options that take a value, so that a value is not mistaken for the database or
  // user name. getopt skips all other long options as unknown.
  std::vector<option> long_options{{"dbname", required_argument, nullptr, 'd'},
                                   {"username", required_argument, nullptr, 'U'}};
  for (const char* name : {"command", "file", "field-separator", "host", "log-file", "output", "port", "pset",
                           "record-separator", "table-attr", "set", "variable"})
    long_options.push_back({name, required_argument, nullptr, 'c'});
  long_options.push_back({});
  std::vector<char*> argv;
  for (std::string& word : arguments) argv.push_back(word.data());
  PsqlTarget target;
  const int count = static_cast<int>(argv.size());
  optind = opterr = 0;
  constexpr const char* kWithValue = "c:d:f:F:h:L:o:p:P:R:T:U:v:";
  for (int letter; (letter = ::getopt_long(count, argv.data(), kWithValue, long_options.data(), nullptr)) != -1;) {
    if (letter == 'd') target.database = optarg;
    if (letter == 'U') target.user = optarg;
  }
  if (target.database.empty() && optind < count) target.database = argv[static_cast<size_t>(optind)];
  return target;
}

std::string psql_session_options(const std::vector<std::string>& arguments, int pg_version) {
  const PsqlTarget target = parse_psql_target(arguments);
  if (target.user != "cloud_admin") return "";
  std::optional<TenantFindings> found = examine_database(arguments, target.database, pg_version);
  if (!found) return pg::admin_session_options(pg_version);  // psql itself will report why it cannot connect.
  if (!found->has_tenants) return "";

  // psql's \connect command reuses PGOPTIONS when it switches to another database, so the session settings must also be
  // safe in the other databases that non-superusers control.
  for (size_t i = 0; i < found->other_databases.size(); ++i) {
    const std::optional<TenantFindings> other =
        i < kOtherDatabasesChecked ? examine_database(arguments, found->other_databases[i], pg_version) : std::nullopt;
    found->has_overloads |= other && other->has_overloads;
    found->has_event_triggers |= !other || other->has_event_triggers;
  }
  if (found->has_overloads) {
    std::fputs("warning: a non-superuser role has overloaded a built-in function or operator in schema public of a "
               "database, so search_path is pg_catalog. Write public.NAME to use objects in that schema.\n",
               stderr);
  }
  // Set client_encoding to the server's encoding. Otherwise the database's owner could set a client encoding such as
  // SJIS, with which the server would split the input into statements differently than psql does.
  std::string options = "-c client_encoding=" + found->encoding;
  for (auto [name, value] : pg::admin_session_settings(pg_version)) {
    const bool is_limit =
        name.ends_with("_timeout") || name == "default_transaction_read_only" || name == "exit_on_error";
    // Override the timeouts, default_transaction_read_only and exit_on_error only if ALTER DATABASE has set one of them
    // for some database. Otherwise the session keeps the values from the endpoint's configuration.
    if (is_limit && !found->has_database_limits) continue;
    // Set event_triggers only if necessary. Only a superuser may set it, so it makes \connect as another role fail.
    if (name == "event_triggers" && !found->has_event_triggers) continue;
    if (name == "search_path" && !found->has_overloads) value = "public";
    options += fmt::format(" -c {}={}", name, value);
  }
  return options;
}

}  // namespace helium::cli
