#include "control/core/endpoints/endpoint_keys.h"

#include <algorithm>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "control/core/endpoints/endpoint_host.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/state/keys.h"
#include "common/base/output.h"
#include "control/state/pgpass.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "control/clients/history_check.h"
#include "common/wire/term_range.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/state/state_files.h"

namespace helium::control {
namespace {

uint64_t latest_start_at_safekeepers(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const state::TenantConfig* tenant = config.find_tenant(id.tenant);
  const state::TimelineConfig* timeline = tenant ? tenant->find_timeline(id.timeline) : nullptr;
  if (timeline == nullptr) return 0;
  uint64_t term = 0;
  for (const clients::SafekeeperTimeline& member : clients::query_safekeepers(config, timeline->members, id))
    term = std::max(term, member.term);
  return term / wire::kTermsPerStart;
}

}  // namespace

auth::Claims compute_claims(const Endpoint& endpoint, uint64_t start_number, state::NodeId node) {
  return {.role = endpoint.is_primary() ? auth::Role::kCompute : auth::Role::kReader,
          .number = start_number,
          .timeline = {endpoint.tenant, endpoint.timeline},
          .node = node};
}

Result<uint64_t> choose_start_number(const state::Cluster& cluster, const Endpoint& endpoint, uint64_t highest_known,
                                     std::optional<uint64_t> latest_term) {
  if (latest_term && endpoint.is_primary()) {
    highest_known = std::max(highest_known, *latest_term / wire::kTermsPerStart);
  } else if (endpoint.is_primary()) {
    // The new start number must exceed that of every earlier primary. The local counter and the safekeepers may both
    // have been restored from older copies, so also derive a lower bound from the pageserver's latest term.
    const TenantTimelineId id{endpoint.tenant, endpoint.timeline};
    const uint64_t term =
        clients::pageserver_history(cluster.config, id).value_or(clients::PageserverHistory()).latest_term;
    highest_known =
        std::max({highest_known, latest_start_at_safekeepers(cluster.config, id), term / wire::kTermsPerStart});
  }
  return auth::Keyring::next_start_number(state::keys_dir(cluster), highest_known);
}

Result<uint64_t> commit_next_start_number(const state::Cluster& cluster, uint64_t highest_known) {
  HELIUM_ASSIGN(const uint64_t number, auth::Keyring::next_start_number(state::keys_dir(cluster), highest_known));
  // One machine has no other leader, and must be able to fence on a full disk.
  if (cluster.config.has_network())
    HELIUM_TRY(cluster.state().put({state::file_document(state::kLastStartFile, fmt::format("{}\n", number))}));
  return number;
}

void add_to_password_file(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!cluster.config.auth || !cluster.config.pgpass || endpoint.pg_port == 0) return;
  const Result<auth::Keyring> keys = state::open_keys(cluster);
  const auto add = [&](const std::string& text) {
    return state::with_admin_password(text, {endpoint_host(cluster.config), endpoint.pg_port},
                                      keys->state().admin_password);
  };
  if (const Status updated = keys ? state::change_pgpass(add) : fail(keys.error()); !updated)
    print_progress("warning: could not add the password to '{}': {}. Run 'helium auth password' to see it.",
                   state::pgpass_file().string(), updated.error().message);
}

Result<FenceToken> issue_fence_token(const state::Cluster& cluster, const TenantTimelineId& id) {
  const uint64_t latest_start = latest_start_at_safekeepers(cluster.config, id);
  HELIUM_ASSIGN(const uint64_t number, commit_next_start_number(cluster, latest_start));
  HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
  const auth::Claims claims{auth::Role::kCompute, number, id, cluster.config.own_node};
  return FenceToken{number, keys.credentials_for(claims).token};
}

Result<auth::ClientToken> agent_credentials(const state::Cluster& cluster, const std::string& name) {
  if (!cluster.config.auth) return auth::ClientToken();
  struct stat dir{};
  if (::stat(cluster.endpoint_files(name).dir.c_str(), &dir) != 0)
    return fail_errno("stat the endpoint's directory", errno);
  std::optional<auth::Keyring> keys;  // A node without the role control has none.
  if (cluster.config.runs_role(state::NodeRole::kControl)) {
    HELIUM_ASSIGN(keys, state::open_keys(cluster));
  }
  const std::filesystem::path file = state::credentials_file(cluster, compute_credentials_name(name));
  if (keys && ::access(file.c_str(), F_OK) != 0) {  // Signing the same claims again gives the token that the agent has.
    const Result<Endpoint> endpoint = find_endpoint(cluster, name);
    const uint64_t start_number = recorded_start_number(cluster, name).value_or(0);
    if (endpoint && start_number != 0)
      HELIUM_TRY(keys->issue(compute_credentials_name(name), compute_claims(*endpoint, start_number)));
  }
  const Result<auth::Credentials> credentials = auth::decode_credentials(read_text_file(file).value_or(""));
  if (!credentials)
    return fail(ErrorCode::kUnavailable, fmt::format("endpoint '{}' has no credentials", name),
                fmt::format("Run 'helium endpoint restart {}'.", name));
  // Only the endpoint's own sandbox can create a socket in its directory, and its user changes with each start.
  if (cluster.config.isolation.enabled) return auth::ClientToken{credentials->token, std::nullopt};
  return auth::ClientToken{credentials->token, dir.st_uid};
}

void remove_credentials(const state::Cluster& cluster, const std::string& name) {
  const Result<auth::Keyring> keys = state::open_keys(cluster);
  if (!keys) return;
  ::unlink(state::credentials_file(cluster, compute_credentials_name(name)).c_str());
  const Result<Endpoint> endpoint = find_endpoint(cluster, name);
  if (!endpoint || !cluster.config.pgpass || endpoint->pg_port == 0) return;
  std::ignore = state::change_pgpass([&](const std::string& text) {
    return state::without_admin_password(text, {endpoint_host(cluster.config), endpoint->pg_port},
                                         keys->state().admin_password);
  });
}

bool is_superseded(const state::Cluster& cluster, const Endpoint& endpoint) {
  const uint64_t number = recorded_start_number(cluster, endpoint.name).value_or(0);
  return number != 0 && latest_start_at_safekeepers(cluster.config, {endpoint.tenant, endpoint.timeline}) > number;
}

Result<std::string> read_registration(const state::Cluster& cluster, const std::filesystem::path& path) {
  constexpr size_t kRegistrationBytesMax = 1 << 20;
  if (!cluster.config.auth) return read_untrusted_file(path, kRegistrationBytesMax);
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_RDONLY));
  struct stat status{}, dir{};
  if (::fstat(file.get(), &status) != 0 || ::stat(cluster.dir().c_str(), &dir) != 0)
    return fail_errno("stat endpoint.json", errno);
  if (status.st_uid != dir.st_uid && status.st_uid != ::geteuid())
    return fail(ErrorCode::kInvalid,
                fmt::format("another user has written '{}', so it cannot be trusted", path.string()),
                "Remove its directory and create the endpoint again.");
  return read_untrusted_file(file, kRegistrationBytesMax);
}

}  // namespace helium::control
