#include "compute/admin_password.h"

#include <fmt/format.h>

#include <fstream>

#include "auth/identity.h"
#include "compute/pg_connection.h"
#include "io/durable_file.h"

namespace helium::compute {
namespace {

constexpr const char* kPasswordMark = "admin_has_password";

// Whoever owns the database chooses its settings; and the verifier belongs into no log and no statistics.
constexpr const char* kQuietSession = R"(
  SET search_path = pg_catalog; SET role = none; SET default_transaction_read_only = off; SET synchronous_commit = local;
  SET statement_timeout = 0; SET lock_timeout = '10s'; SET log_min_messages = panic; SET track_activities = off;
  SET pg_stat_statements.track = none;
  SELECT 1 FROM pg_authid WHERE rolname = 'cloud_admin' AND rolpassword IS NULL)";

}  // namespace

bool admin_may_lack_password(const EndpointSpec& spec) {
  return auth::is_on() && read_text_file(kPasswordMark).value_or("") != to_string(spec.timeline);
}

Status give_admin_password(const EndpointSpec& spec) {
  Result<PgConnection> connection = PgConnection::connect(spec.pg_address, "postgres");
  if (!connection) connection = PgConnection::connect(spec.pg_address, "template1");
  if (!connection) return fail(connection.error());
  HELIUM_ASSIGN(const auto without, connection->query(kQuietSession));
  if (!without.empty())
    HELIUM_TRY(connection->query(fmt::format("ALTER ROLE cloud_admin PASSWORD '{}'", auth::own_admin_verifier())));
  std::ofstream(kPasswordMark) << to_string(spec.timeline);
  return {};
}

}  // namespace helium::compute
