#include "cli/psql_session.h"

#include <fmt/format.h>
#include <getopt.h>

#include <cstdio>

#include "cluster/process.h"
#include "pg/admin_session.h"

namespace helium::cli {
namespace {

// pg_catalog is searched first, which decides between functions with the same argument types. Among overloads
// PostgreSQL takes the best match from any schema on the path. The query returns the server's encoding and whether a
// tenant has overloaded a name of pg_catalog, or of a superuser's object in public.
constexpr const char* kOverloadsQuery = R"(
  WITH callables (kind, name, schema, owner, arguments) AS (
    SELECT 'f', proname, pronamespace, proowner, proargtypes::text FROM pg_proc
    UNION ALL SELECT 'o', oprname, oprnamespace, oprowner, concat(oprleft, ' ', oprright) FROM pg_operator),
  visible AS (
    SELECT kind, name, arguments, rolsuper FROM callables JOIN pg_roles r ON r.oid = owner
    WHERE schema IN ('pg_catalog'::regnamespace, to_regnamespace('public')))
  SELECT current_setting('server_encoding'), EXISTS (
    SELECT FROM visible GROUP BY kind, name
    HAVING bool_or(rolsuper) AND count(DISTINCT arguments) > count(DISTINCT arguments) FILTER (WHERE rolsuper)))";

}  // namespace

PsqlTarget parse_psql_target(std::vector<std::string> words) {
  // The long options that take a value. Others are skipped as unknown.
  std::vector<option> long_options{{"dbname", required_argument, nullptr, 'd'},
                                   {"username", required_argument, nullptr, 'U'}};
  for (const char* name : {"command", "file", "field-separator", "host", "log-file", "output", "port", "pset",
                           "record-separator", "table-attr", "set", "variable"})
    long_options.push_back({name, required_argument, nullptr, 'c'});
  long_options.push_back({});
  std::vector<char*> argv;
  for (std::string& word : words) argv.push_back(word.data());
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

std::string psql_session_options(const std::vector<std::string>& words, int pg_version) {
  const PsqlTarget target = parse_psql_target(words);
  if (target.user != "cloud_admin") return "";
  const std::string options = pg::admin_session_options(pg_version);
  // run_program passes no descriptors on, so the socket's directory is named through this process.
  std::string host = words.at(2);
  if (host.starts_with("/proc/self/")) host.replace(6, 4, std::to_string(::getpid()));
  std::vector<std::string> probe{"/usr/bin/env", "PGOPTIONS=" + options, "psql", "-XAtqw", "-h", host,
                                 "-p", words.at(4), "-U", target.user, "-c", kOverloadsQuery};
  if (!target.database.empty()) probe.insert(probe.end(), {"-d", target.database});
  const Result<cluster::ProgramResult> found = cluster::run_program(probe, "");
  if (!found || found->status != 0) return options;  // psql itself will say why it cannot connect

  // With an encoding such as SJIS, which the database's owner can set, the server would split statements differently.
  const std::string encoding = found->output.substr(0, found->output.find('|'));
  const std::string path = found->output.ends_with("|f\n") ? "public" : "pg_catalog";
  if (path != "public") {
    std::fputs("warning: a role that is no superuser has overloaded a built-in function or operator in schema public, "
               "so search_path is pg_catalog: write public.NAME for the objects there\n", stderr);
  }
  return fmt::format("{} -c client_encoding={} -c search_path={}", options, encoding, path);
}

}  // namespace helium::cli
