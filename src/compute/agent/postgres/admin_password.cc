#include "compute/agent/postgres/admin_password.h"

#include <fmt/format.h>

#include "common/auth/identity.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {

Status set_admin_password(const HostPort& postgres) {
  HELIUM_ASSIGN(PgConnection connection, connect_without_logging(postgres));
  HELIUM_ASSIGN(const auto passwordless,
                connection.query("SELECT FROM pg_authid WHERE rolname = 'cloud_admin' AND rolpassword IS NULL"));
  if (!passwordless.empty())
    HELIUM_TRY(connection.query(fmt::format("ALTER ROLE cloud_admin PASSWORD '{}'", auth::own_admin_verifier())));
  return {};
}

}  // namespace helium::agent
