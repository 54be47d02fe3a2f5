#include "compute/agent/wal/wal_role.h"

#include <fmt/format.h>

namespace helium::agent {

Result<wire::BootstrapReply> request_bootstrap(PageClient& client, const EndpointSpec& spec, Lsn lsn,
                                               std::string wal_source) {
  Result<wire::BootstrapReply> reply =
      client.call<wire::BootstrapReply>(wire::BootstrapRequest{0, lsn, std::move(wal_source)});
  if (!reply)
    return fail(
        std::move(reply).error().context(fmt::format("get the timeline's initial state at {}", to_string(lsn))));
  if (reply->lsn != lsn || reply->pg_version != static_cast<uint32_t>(spec.pg_version)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the pageserver returned the state of PostgreSQL {} at {}, but "
                            "PostgreSQL {} at {} was requested",
                            reply->pg_version, to_string(reply->lsn), spec.pg_version, to_string(lsn)));
  }
  return reply;
}

}  // namespace helium::agent
