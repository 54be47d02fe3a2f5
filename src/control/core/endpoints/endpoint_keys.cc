#include "control/core/endpoints/endpoint_keys.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "control/state/keys.h"
#include "common/base/output.h"
#include "control/state/pgpass.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "control/clients/history_check.h"
#include "common/wire/term_range.h"

namespace helium::control {
namespace {

std::string holder_of_endpoint(const std::string& name) { return "endpoint-" + name; }

uint64_t latest_start_at_safekeepers(const ClusterConfig& config, const TenantTimelineId& id) {
  const TenantConfig* tenant = config.find_tenant(id.tenant);
  const TimelineConfig* timeline = tenant ? tenant->find_timeline(id.timeline) : nullptr;
  if (timeline == nullptr) return 0;
  uint64_t term = 0;
  for (const SafekeeperTimeline& member : ask_safekeepers(config, timeline->members, id)) term = std::max(term, member.term);
  return term / wire::kTermsPerStart;
}

}  // namespace

Status admit_compute(const Cluster& cluster, const Endpoint& endpoint, std::vector<std::string>& argv) {
  if (!cluster.config.auth) return {};
  auth::Claims claims{endpoint.writes() ? auth::Role::kCompute : auth::Role::kReader, 0, {endpoint.tenant, endpoint.timeline}};
  uint64_t seen = 0;
  if (endpoint.writes()) {
    // The start counter and the safekeepers may both have been restored from older copies, so check the pageserver too.
    const uint64_t term = pageserver_history(cluster.config, claims.timeline).value_or(PageserverHistory()).latest_term;
    seen = std::max(latest_start_at_safekeepers(cluster.config, claims.timeline), term / wire::kTermsPerStart);
  }
  HELIUM_ASSIGN(const auth::Keyring keys, open_keys(cluster));
  HELIUM_ASSIGN(claims.number, keys.next_start(seen));
  HELIUM_ASSIGN(const std::filesystem::path file, keys.issue(holder_of_endpoint(endpoint.name), claims));
  argv.insert(argv.end(), {"--credentials", file.string()});
  if (!cluster.config.pgpass) return {};
  const Status put = change_pgpass([&](const std::string& text) {
    return with_admin_password(text, {cluster.config.host, endpoint.pg_port}, keys.state().admin_password);
  });
  if (!put)
    tell("warning: could not add the password to '{}': {}. Run 'helium auth password' to see it.", pgpass_file().string(),
         put.error().message);
  return {};
}

Result<auth::Pass> agent_pass(const Cluster& cluster, const std::string& name) {
  if (!cluster.config.auth) return auth::Pass();
  struct stat folder {};
  if (::stat(cluster.endpoint_files(name).folder.c_str(), &folder) != 0) return fail_errno("stat the endpoint's directory", errno);
  HELIUM_ASSIGN(const auth::Keyring lock, open_keys(cluster));
  const Result<auth::Credentials> its =
      auth::decode_credentials(read_text_file(credentials_file(cluster, holder_of_endpoint(name))).value_or(""));
  if (!its)
    return fail(ErrorCode::kUnavailable, fmt::format("endpoint '{}' has no credentials", name),
                fmt::format("Run 'helium endpoint restart {}'.", name));
  return auth::Pass{its->token, folder.st_uid};
}

void forget_credentials(const Cluster& cluster, const std::string& name) {
  const Result<auth::Keyring> keys = open_keys(cluster);
  if (!keys) return;
  ::unlink(credentials_file(cluster, holder_of_endpoint(name)).c_str());
  const Result<Endpoint> endpoint = find_endpoint(cluster, name);
  if (!endpoint || !cluster.config.pgpass) return;
  std::ignore = change_pgpass([&](const std::string& text) {
    return without_admin_password(text, {cluster.config.host, endpoint->pg_port}, keys->state().admin_password);
  });
}

bool is_outbid(const Cluster& cluster, const Endpoint& endpoint) {
  const auto claims = auth::unverified_claims(agent_pass(cluster, endpoint.name).value_or(auth::Pass()).token);
  return claims && latest_start_at_safekeepers(cluster.config, claims->timeline) > claims->number;
}

Result<std::string> read_registration(const Cluster& cluster, const std::filesystem::path& path) {
  constexpr size_t kRegistrationBytesMax = 1 << 20;
  if (!cluster.config.auth) return read_untrusted_file(path, kRegistrationBytesMax);
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_RDONLY));
  struct stat status {}, folder {};
  if (::fstat(file.get(), &status) != 0 || ::stat(cluster.folder().c_str(), &folder) != 0)
    return fail_errno("stat endpoint.json", errno);
  if (status.st_uid != folder.st_uid && status.st_uid != ::geteuid())
    return fail(ErrorCode::kInvalid,
                fmt::format("another user has written '{}', so it cannot be trusted", path.string()),
                "Remove its directory and create the endpoint again.");
  return read_untrusted_file(file, kRegistrationBytesMax);
}

Status reclaim_registrations(const Cluster& cluster) {
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    const std::filesystem::path file = cluster.endpoint_files(endpoint.name).folder / "endpoint.json";
    HELIUM_ASSIGN(const std::string text, read_registration(cluster, file));
    HELIUM_TRY(write_durable(file, as_bytes(text)));
  }
  return {};
}

}  // namespace helium::control
