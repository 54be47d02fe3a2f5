#include "control/clients/timelines.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <map>

#include "common/base/output.h"
#include "common/io/pg_platform.h"
#include "common/state/names.h"
#include "common/state/notice.h"
#include "common/state/postgres_builds.h"
#include "common/state/suggest.h"
#include "common/state/work_lock.h"
#include "control/clients/placement/choice.h"
#include "control/clients/placement/missed_deletions.h"
#include "control/clients/storage_api.h"
#include "control/features/backup/state_upload.h"

namespace helium::clients {
namespace {

bool has_confirmed(const state::TimelineConfig& timeline, uint64_t safekeeper_id) {
  return std::ranges::find(timeline.confirmed_by, safekeeper_id) != timeline.confirmed_by.end();
}

bool is_member(const state::TimelineConfig& timeline, uint64_t safekeeper_id) {
  return std::ranges::find(timeline.members, safekeeper_id) != timeline.members.end();
}

Result<state::TimelineConfig*> find_recorded_timeline(state::ClusterConfig& config, const TenantTimelineId& id) {
  if (state::TimelineConfig* timeline = config.find_timeline(id)) return timeline;
  return fail(ErrorCode::kNotFound, fmt::format("timeline {} no longer exists", to_string(id.timeline)));
}

// Stores that safekeepers have created the timeline. Call it as soon as they have responded. If a confirmation were
// lost and that safekeeper then lost its disk, it would be sent the creation again, and would vote with an empty
// timeline.
Status store_confirmations(state::Cluster& cluster, const TenantTimelineId& id, const std::vector<uint64_t>& members) {
  return cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    state::TimelineConfig* timeline = config.find_timeline(id);
    for (const uint64_t member : members) {
      if (timeline != nullptr && is_member(*timeline, member) && !has_confirmed(*timeline, member))
        timeline->confirmed_by.push_back(member);
    }
    return {};
  });
}

// A restore must know which nodes have the timeline's WAL, to tell whether most of them have survived.
Status upload_members_before_first_copy(const state::Cluster& cluster, const state::TimelineConfig& timeline) {
  if (cluster.config.is_placement_manual() || !timeline.confirmed_by.empty() ||
      backup::upload_status(cluster).is_current)
    return {};
  const Status uploaded = backup::upload_state(cluster);
  if (uploaded) return {};
  return fail(ErrorCode::kUnavailable, uploaded.error().message, uploaded.error().hint);
}

// Resolves a tenant id, a project name or the first digits of an id, as 'helium status' shows them.
Result<TenantId> resolve_tenant_id(const state::ClusterConfig& config, const std::string& text) {
  const Result<TenantId> id = parse_tenant_id(text);
  if (id) return id;
  std::vector<TenantId> matches;
  std::vector<std::string> names;
  for (const state::TenantConfig& each : config.tenants) {
    if (!each.project.deleted && !each.project.name.empty()) names.push_back(each.project.name);
    const bool is_named = each.project.name == text && !each.project.deleted;
    if (is_named || (text.size() >= 8 && to_string(each.id).starts_with(text))) matches.push_back(each.id);
  }
  if (matches.size() == 1) return matches.front();
  const auto has_name = [&](const state::TenantConfig& each) { return each.project.name == text; };
  if (matches.empty() && !text.empty() && std::ranges::any_of(config.tenants, has_name))
    return fail(ErrorCode::kInvalid, fmt::format("project '{}' is deleted, so its tenant id is required", text),
                "Run 'helium project list --deleted' to see the ID.");
  if (const std::vector<std::string> similar = state::similar_words(text, names); matches.empty() && !similar.empty())
    return fail(ErrorCode::kInvalid,
                fmt::format("there is no project '{}'; did you mean {}?", text, state::join_alternatives(similar)));
  return fail(ErrorCode::kInvalid,
              matches.empty()
                  ? fmt::format("there is no project '{}', and that is not a tenant id of 32 hex digits", text)
                  : fmt::format("{} projects are named '{}', so the tenant ID is required", matches.size(), text),
              "Run 'helium project list' to see the names and IDs.");
}

// Returns the tenant if there is exactly one that is not deleted.
std::optional<TenantId> only_tenant(const state::ClusterConfig& config) {
  std::optional<TenantId> only;
  for (const state::TenantConfig& each : config.tenants) {
    if (each.project.deleted) continue;
    if (only) return std::nullopt;
    only = each.id;
  }
  return only;
}

}  // namespace

Result<state::TenantConfig*> find_tenant(state::ClusterConfig& config, const std::string& text) {
  std::optional<TenantId> id = config.default_tenant;
  if (!text.empty()) {
    HELIUM_ASSIGN(id, resolve_tenant_id(config, text));
  }
  if (!id) id = only_tenant(config);
  if (!id && config.tenants.empty()) {
    return fail(ErrorCode::kNotFound, "there is no tenant yet",
                "Create one with 'helium project create NAME' or 'helium tenant create --set-default'.");
  }
  if (!id) {
    return fail(ErrorCode::kNotFound, "no default tenant is set",
                "Pass --project, set HELIUM_PROJECT, or run 'helium tenant set-default PROJECT'.");
  }
  state::TenantConfig* tenant = config.find_tenant(*id);
  if (tenant == nullptr) {
    return fail(ErrorCode::kNotFound, fmt::format("there is no tenant {}", to_string(*id)),
                "Run 'helium tenant list' to see all tenants.");
  }
  return tenant;
}

std::string project_label(const state::ClusterConfig& config, const TenantId& id) {
  const state::TenantConfig* tenant = config.find_tenant(id);
  return tenant != nullptr && !tenant->project.name.empty() ? tenant->project.name : to_string(id).substr(0, 8);
}

Result<const state::TimelineConfig*> find_branch(const state::TenantConfig& tenant, const std::string& branch_name) {
  if (const state::TimelineConfig* timeline = tenant.find_branch(branch_name)) return timeline;
  std::vector<std::string> names;
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (timeline.branch.is_listed()) names.push_back(timeline.branch_name);
  }
  const std::vector<std::string> matches = state::similar_words(branch_name, names);
  return fail(ErrorCode::kNotFound,
              fmt::format("tenant {} has no branch '{}' (branches: {})", to_string(tenant.id), branch_name,
                          state::join_names(names)),
              matches.empty()
                  ? fmt::format("If you want a new branch, create it with 'helium timeline branch --branch-name {}'.",
                                branch_name)
                  : fmt::format("Did you mean {}?", state::join_alternatives(matches)));
}

Result<TimelineId> choose_timeline_id(const state::ClusterConfig& config, const std::string& text) {
  if (text.empty()) return random_id<TimelineId>();
  HELIUM_ASSIGN(const TimelineId id, parse_timeline_id(text));
  if (std::ranges::count(config.deletions, id, &TenantTimelineId::timeline) > 0) {
    return fail(ErrorCode::kExists, fmt::format("timeline {} was deleted, and its ID cannot be reused", text),
                "Omit --timeline-id to generate a new ID.");
  }
  for (const state::TenantConfig& tenant : config.tenants) {
    if (tenant.find_timeline(id) != nullptr) {
      return fail(ErrorCode::kExists, fmt::format("timeline {} already exists", text),
                  "Omit --timeline-id to generate a new ID.");
    }
  }
  return id;
}

Status check_new_branch_name(const state::TenantConfig& tenant, const std::string& branch_name) {
  HELIUM_TRY(state::check_name("branch", branch_name));
  if (tenant.find_branch(branch_name) != nullptr) {
    return fail(ErrorCode::kExists,
                fmt::format("tenant {} already has a branch '{}'", to_string(tenant.id), branch_name),
                "Choose another name.");
  }
  return {};
}

Status create_at_safekeepers(state::Cluster& cluster, TenantTimelineId id) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, id.timeline));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TimelineConfig* stored, find_recorded_timeline(cluster.config, id));
  state::TimelineConfig timeline = *stored;
  // With automatic placement, a start does not wait for a member that is down. The placement controller creates its
  // copy later.
  if (!cluster.config.is_placement_manual() && timeline.has_wal()) return {};
  if (timeline.members.empty()) {
    // Save the list of safekeepers before contacting any of them. Otherwise a retry after a crash could choose a
    // different list under the same membership generation number.
    HELIUM_TRY(cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
      HELIUM_ASSIGN(state::TimelineConfig * current, find_recorded_timeline(config, id));
      if (current->members.empty()) current->members = choose_safekeepers(config, load_avoided_daemons(cluster));
      timeline = *current;
      return {};
    }));
  }
  HELIUM_TRY(upload_members_before_first_copy(cluster, timeline));
  const state::WaitNotice notice(fmt::format("the safekeepers to create branch '{}'", timeline.branch_name));
  const state::ClusterConfig addresses = cluster.config.only_safekeepers();
  std::map<uint64_t, std::shared_future<Status>> pending;
  // Do not wait for the timeout of a member that is down, if the others are a majority.
  std::set<uint64_t> down = load_avoided_daemons(cluster).down_safekeepers;
  std::erase_if(down, [&](uint64_t each) { return !is_member(timeline, each); });
  if (2 * down.size() >= timeline.members.size()) down.clear();
  for (const uint64_t member : timeline.members) {
    if (!has_confirmed(timeline, member) && !down.contains(member))
      pending[member] = std::async(create_on_safekeeper, addresses, member, id.tenant, timeline);
  }
  Error first_error;
  while (!pending.empty()) {
    std::vector<uint64_t> confirmed;
    std::erase_if(pending, [&](auto& each) {
      if (each.second.wait_for(std::chrono::milliseconds(20)) == std::future_status::timeout) return false;
      if (const Status created = each.second.get())
        confirmed.push_back(each.first);
      else if (first_error.message.empty())
        first_error = created.error();
      return true;
    });
    if (!confirmed.empty()) HELIUM_TRY(store_confirmations(cluster, id, confirmed));
  }
  HELIUM_ASSIGN(stored, find_recorded_timeline(cluster.config, id));
  if (stored->has_wal()) return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("only {} of {} safekeepers have created timeline {}: {}", stored->confirmed_by.size(),
                          stored->members.size(), to_string(id.timeline), first_error.message),
              first_error.hint.empty() ? "Start the others with 'helium start'." : first_error.hint);
}

std::vector<HostPort> wal_addresses(const state::ClusterConfig& config, const state::TimelineConfig& timeline) {
  std::vector<HostPort> addresses;
  for (const wire::Member& each : config.as_members(timeline.members)) addresses.push_back({each.host, each.pg_port});
  return addresses;
}

namespace {

// Returns true if the error proves that the request had no effect and never will.
bool is_definite_rejection(const Error& error) {
  return error.code != ErrorCode::kTimeout && error.code != ErrorCode::kUnavailable && error.code != ErrorCode::kClosed;
}

Result<PageserverTimeline> create_at_pageserver(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                                                const state::TimelineConfig& timeline) {
  const TenantTimelineId id{tenant.id, timeline.id};
  if (timeline.ancestor_id) {
    const state::WaitNotice notice("the pageserver to create the branch");
    const state::TimelineConfig* ancestor = tenant.find_timeline(*timeline.ancestor_id);
    BranchPoint point{*timeline.ancestor_id, timeline.creation->ancestor_lsn, timeline.creation->exact, {}};
    if (ancestor != nullptr && point.exact) point.safekeepers = wal_addresses(config, *ancestor);
    return create_branch(config, id, point);
  }
  const state::WaitNotice notice(fmt::format("the pageserver to run initdb of PostgreSQL {}", timeline.pg_version));
  return create_root_timeline(config, tenant.id, timeline);
}

// A pageserver on another node runs initdb with that node's PostgreSQL, and the computes on this one use the result.
Status check_remote_initdb_is_compatible(const state::Cluster& cluster, const TenantId& tenant, int pg_version) {
  const state::PageserverConfig pageserver = cluster.config.pageserver_of(tenant);
  const state::NodeConfig* const node = cluster.config.find_node(pageserver.node);
  if (node == nullptr || node->id == cluster.config.own_node) return {};
  HELIUM_ASSIGN(const std::filesystem::path bin_dir, state::find_postgres(cluster, pg_version));
  HELIUM_ASSIGN(const std::string own, describe_pg_platform(bin_dir, pg_version));
  const std::string name = node->name;
  const auto response =
      call_pageserver(cluster.config, pageserver.id, "GET", fmt::format("/v1/postgres/{}", pg_version));
  if (!response && response.error().code != ErrorCode::kNotFound) return fail(response.error());
  const std::string other = response ? response->value("platform", "") : "not installed";
  if (other == own) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("PostgreSQL {} on node '{}' ({}) does not match that on the first node ({})", pg_version,
                          name, other, own),
              "Install the same build of PostgreSQL, on the same release of the operating system, on every node with a "
              "pageserver.");
}

}  // namespace

Status create_missed_timeline(state::Cluster& cluster, const TenantTimelineId& id, uint64_t member) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, id.timeline));
  HELIUM_TRY(cluster.refresh());
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr || !is_member(*timeline, member) || has_confirmed(*timeline, member)) return {};
  HELIUM_TRY(upload_members_before_first_copy(cluster, *timeline));
  HELIUM_TRY(create_on_safekeeper(cluster.config, member, id.tenant, *timeline));
  return store_confirmations(cluster, id, {member});
}

Result<std::set<std::string>> promote_at_pageserver(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const state::WaitNotice notice("the pageserver and the object store");
  const auto response = call_pageserver(config, "PUT", timeline_path(id) + "/promote", nullptr, kBulkTimeout);
  if (!response) return fail(add_hint(response.error(), "The promotion may have started. Run the command again."));
  return response->value("branches", std::set<std::string>());
}

Result<Lsn> create_in_storage(state::Cluster& cluster, TenantTimelineId id) {
  HELIUM_ASSIGN(const state::WorkLock lock,
                state::lock_timeline_list(cluster, id.tenant, state::WorkLock::Mode::kShared));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, find_recorded_timeline(cluster.config, id));
  if (!timeline->creation) return timeline->start_lsn;
  if (!timeline->ancestor_id) HELIUM_TRY(check_remote_initdb_is_compatible(cluster, id.tenant, timeline->pg_version));
  HELIUM_ASSIGN(const PageserverTimeline created,
                create_at_pageserver(cluster.config, *cluster.config.find_tenant(id.tenant), *timeline));
  if (timeline->ancestor_id) return created.start_lsn;
  HELIUM_TRY(cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(state::TimelineConfig * root, find_recorded_timeline(config, id));
    root->start_lsn = created.start_lsn;
    root->system_id = created.system_id;
    if (root->members.empty()) root->members = choose_safekeepers(config, load_avoided_daemons(cluster));
    return {};
  }));
  HELIUM_TRY(create_at_safekeepers(cluster, id));
  return created.start_lsn;
}

Status finish_deletions(state::Cluster& cluster) {
  HELIUM_TRY(cluster.refresh());
  const state::ClusterConfig& config = cluster.config;
  std::vector<TenantTimelineId> deletions = config.deletions;
  if (deletions.empty()) return {};
  // Wait for requests that still create one of these timelines on a safekeeper. No further one can begin.
  for (const TenantTimelineId& id : deletions) HELIUM_TRY(state::lock_timeline(cluster, id.timeline));
  bool all_notified = true;
  const std::set<uint64_t> down = load_avoided_daemons(cluster).down_safekeepers;
  for (const state::SafekeeperConfig& safekeeper : config.safekeepers) {
    if (down.contains(safekeeper.id)) continue;
    const auto delete_succeeded = [&](const TenantTimelineId& id) {
      return delete_on_safekeeper(config, safekeeper.id, id).has_value();
    };
    if (safekeeper.role == state::SafekeeperRole::kRetired || std::ranges::all_of(deletions, delete_succeeded))
      continue;
    print_progress("safekeeper {} does not respond, so it keeps the WAL of deleted branches until it is started",
                   safekeeper.id);
    all_notified = false;
  }
  if (!all_notified) return {};
  // Repeat the deletion on the pageserver, which also removes the WAL that safekeepers have uploaded to the object
  // store since the first deletion.
  std::erase_if(deletions, [&](const TenantTimelineId& id) {
    const auto deleted =
        call_pageserver(config, "DELETE", config.find_tenant(id.tenant) ? timeline_path(id) : tenant_path(id.tenant));
    return !deleted && !is_definite_rejection(deleted.error());
  });
  return cluster.update([&](state::ClusterConfig& current) -> Status {
    for (const TenantTimelineId& id : deletions) std::erase(current.deletions, id);
    for (const uint64_t safekeeper : down) HELIUM_TRY(stage_missed_deletions(cluster, safekeeper, deletions));
    return {};
  });
}

Status create_missed_timelines(state::Cluster& cluster, uint64_t safekeeper_id) {
  Status first = finish_deletions(cluster);
  std::vector<TenantTimelineId> missed;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (!timeline.creation && is_member(timeline, safekeeper_id) && !has_confirmed(timeline, safekeeper_id))
        missed.push_back({tenant.id, timeline.id});
    }
  }
  for (const TenantTimelineId& id : missed) {
    const Status created = create_missed_timeline(cluster, id, safekeeper_id);
    keep_first_error(first, created);
    // Any error other than a rejection suggests that the safekeeper is unreachable, so skip the remaining timelines.
    if (!created && !is_definite_rejection(created.error())) break;
  }
  return first;
}

}  // namespace helium::clients
