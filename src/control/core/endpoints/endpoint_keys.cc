#include "control/core/endpoints/endpoint_keys.h"

#include <unistd.h>

#include <algorithm>

#include "common/base/output.h"
#include "common/state/config.h"
#include "common/wire/term_range.h"
#include "control/clients/storage_api.h"
#include "control/store/endpoint_records.h"
#include "control/store/pgpass.h"
#include "control/store/state_files.h"
#include "node/endpoints/agents.h"
#include "control/store/etcd/replica.h"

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

Result<uint64_t> choose_start_number(const state::Cluster& cluster, const Endpoint& endpoint, uint64_t highest_known,
                                     std::optional<uint64_t> latest_term) {
  if (latest_term && endpoint.may_write_wal()) {
    highest_known = std::max(highest_known, *latest_term / wire::kTermsPerStart);
  } else if (endpoint.may_write_wal()) {
    // The new start number must exceed that of every earlier primary. The local counter and the safekeepers may both
    // have been restored from older copies, so also derive a lower bound from the pageserver's latest term.
    const TenantTimelineId id{endpoint.tenant, endpoint.timeline};
    const uint64_t term = clients::pageserver_timeline(cluster.config, id.tenant, id.timeline)
                              .value_or(clients::PageserverTimeline())
                              .latest_term;
    highest_known =
        std::max({highest_known, latest_start_at_safekeepers(cluster.config, id), term / wire::kTermsPerStart});
  }
  return auth::Keyring::next_start_number(state::keys_dir(cluster), highest_known);
}

Result<uint64_t> commit_next_start_number(const state::Cluster& cluster, uint64_t highest_known) {
  HELIUM_ASSIGN(const uint64_t number, auth::Keyring::next_start_number(state::keys_dir(cluster), highest_known));
  const Status stored = cluster.state().put({state::file_document(state::kLastStartFile, fmt::format("{}\n", number))});
  // Without etcd there is no other leader, so a full disk need not prevent a fence.
  if (!stored && (stored.error().code != ErrorCode::kNoSpace || state::etcd::is_replica(cluster.dir())))
    return fail(stored.error());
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

void remove_credentials(const state::Cluster& cluster, const std::string& name) {
  const Result<auth::Keyring> keys = state::open_keys(cluster);
  if (!keys) return;
  ::unlink(state::credentials_file(cluster, node::compute_credentials_name(name)).c_str());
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

}  // namespace helium::control
