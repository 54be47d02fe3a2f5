#include "control/clients/timelines.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>

#include "control/state/names.h"
#include "control/state/notice.h"
#include "common/base/output.h"
#include "control/state/suggest.h"
#include "control/clients/pageserver_call.h"
#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

bool has_confirmed(const state::TimelineConfig& timeline, uint64_t safekeeper_id) {
  return std::ranges::find(timeline.confirmed_by, safekeeper_id) != timeline.confirmed_by.end();
}

bool is_member(const state::TimelineConfig& timeline, uint64_t safekeeper_id) {
  return std::ranges::find(timeline.members, safekeeper_id) != timeline.members.end();
}

// Resolves a tenant id, a project name or the first digits of an id, as 'helium status' shows them.
Result<TenantId> resolve_tenant_id(const state::ClusterConfig& config, const std::string& text) {
  const Result<TenantId> id = parse_tenant_id(text);
  if (id) return id;
  std::vector<TenantId> matches;
  for (const state::TenantConfig& each : config.tenants) {
    const bool is_named = each.project.name == text && !each.project.deleted;
    if (is_named || (text.size() >= 8 && to_string(each.id).starts_with(text))) matches.push_back(each.id);
  }
  if (matches.size() == 1) return matches.front();
  return fail(ErrorCode::kInvalid,
              matches.empty()
                  ? id.error().message + ", or the name of a project"
                  : fmt::format("{} projects are named '{}', so the tenant ID is required", matches.size(), text));
}

}  // namespace

Result<state::TenantConfig*> find_tenant(state::ClusterConfig& config, const std::string& text) {
  std::optional<TenantId> id = config.default_tenant;
  if (!text.empty()) {
    HELIUM_ASSIGN(id, resolve_tenant_id(config, text));
  }
  if (!id && config.tenants.empty()) {
    return fail(ErrorCode::kNotFound, "there is no tenant yet",
                "Create one with 'helium tenant create --set-default'.");
  }
  if (!id) {
    return fail(ErrorCode::kNotFound, "no default tenant is set",
                "Pass --tenant-id, or run 'helium tenant set-default TENANT_ID'.");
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
  for (const state::TimelineConfig& timeline : tenant.timelines) names.push_back(timeline.branch_name);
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

Status create_at_safekeepers(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline) {
  if (timeline.members.empty()) {
    // Save the list of safekeepers before contacting any of them. Otherwise a retry after a crash could choose a
    // different list under the same membership generation number.
    timeline.members = cluster.config.active_safekeepers();
    HELIUM_TRY(cluster.store());
  }
  const state::WaitNotice notice(fmt::format("the safekeepers to create branch '{}'", timeline.branch_name));
  const state::ClusterConfig addresses{.host = cluster.config.host, .safekeepers = cluster.config.safekeepers};
  std::map<uint64_t, std::shared_future<Status>> pending;
  for (const uint64_t id : timeline.members) {
    if (!has_confirmed(timeline, id)) pending[id] = std::async(create_on_safekeeper, addresses, id, tenant, timeline);
  }
  Error first_error;
  while (!pending.empty()) {
    const size_t known = timeline.confirmed_by.size();
    std::erase_if(pending, [&](auto& each) {
      if (each.second.wait_for(std::chrono::milliseconds(20)) == std::future_status::timeout) return false;
      if (const Status created = each.second.get())
        timeline.confirmed_by.push_back(each.first);
      else if (first_error.message.empty())
        first_error = created.error();
      return true;
    });
    // Save each confirmation at once. If one were lost and that safekeeper then lost its disk, it would be sent the
    // creation again, and would vote with an empty timeline.
    if (timeline.confirmed_by.size() > known) HELIUM_TRY(cluster.store());
  }
  if (timeline.has_wal()) return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("only {} of {} safekeepers have created timeline {}: {}", timeline.confirmed_by.size(),
                          timeline.members.size(), to_string(timeline.id), first_error.message),
              first_error.hint.empty() ? "Start the others with 'helium start'." : first_error.hint);
}

std::vector<HostPort> wal_addresses(const state::ClusterConfig& config, const state::TimelineConfig& timeline) {
  std::vector<HostPort> addresses;
  for (const uint64_t member : timeline.members) {
    if (const state::SafekeeperConfig* safekeeper = config.find_safekeeper(member)) {
      addresses.push_back(config.advertised_address(*safekeeper).pg());
    }
  }
  return addresses;
}

namespace {

// Returns true if the error proves that the request had no effect and never will.
bool is_definite_rejection(const Error& error) {
  return error.code != ErrorCode::kTimeout && error.code != ErrorCode::kUnavailable && error.code != ErrorCode::kClosed;
}

}  // namespace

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
  HELIUM_TRY(create_tenant(config, tenant.id));
  return create_root_timeline(config, id, {timeline.pg_version, timeline.creation->data_checksums});
}

Status finish_creation(state::Cluster& cluster, const TenantId& tenant_id, const TimelineId& timeline_id) {
  state::TenantConfig* tenant = cluster.config.find_tenant(tenant_id);
  state::TimelineConfig* timeline = tenant == nullptr ? nullptr : tenant->find_timeline(timeline_id);
  if (timeline == nullptr || !timeline->creation) return {};
  if (timeline->ancestor_id) HELIUM_TRY(finish_creation(cluster, tenant_id, *timeline->ancestor_id));
  const Result<PageserverTimeline> created = create_at_pageserver(cluster.config, *tenant, *timeline);
  if (!created) {
    if (is_definite_rejection(created.error())) {
      std::erase_if(tenant->timelines, [&](const state::TimelineConfig& each) { return each.id == timeline_id; });
      if (tenant->timelines.empty()) cluster.config.remove_tenant(tenant_id);
      HELIUM_TRY(cluster.store());
      return fail(created.error());
    }
    Error error = created.error();
    if (!error.hint.empty()) error.hint += ' ';
    error.hint += fmt::format("Branch '{}' stays unfinished. Run 'helium start' to finish it.", timeline->branch_name);
    return fail(std::move(error));
  }
  timeline->start_lsn = created->start_lsn;
  if (!timeline->ancestor_id) {
    timeline->system_id = created->system_id;
    HELIUM_TRY(create_at_safekeepers(cluster, tenant_id, *timeline));
  }
  timeline->creation.reset();
  return cluster.store();
}

Status finish_deletions(state::Cluster& cluster) {
  state::ClusterConfig& config = cluster.config;
  if (config.deletions.empty()) return {};
  bool all_notified = true;
  for (const state::SafekeeperConfig& safekeeper : config.safekeepers) {
    const auto delete_succeeded = [&](const TenantTimelineId& id) {
      return delete_on_safekeeper(config, safekeeper.id, id).has_value();
    };
    if (safekeeper.role == state::SafekeeperRole::kRetired || std::ranges::all_of(config.deletions, delete_succeeded))
      continue;
    print_progress("safekeeper {} does not respond, so it keeps the WAL of deleted branches until it is started",
                   safekeeper.id);
    all_notified = false;
  }
  if (!all_notified) return {};
  // Repeat the deletion on the pageserver, which also removes the WAL that safekeepers have uploaded to the object
  // store since the first deletion.
  std::erase_if(config.deletions, [&](const TenantTimelineId& id) {
    const auto deleted =
        call_pageserver(config, "DELETE", config.find_tenant(id.tenant) ? timeline_path(id) : tenant_path(id.tenant));
    return deleted || is_definite_rejection(deleted.error());
  });
  return cluster.store();
}

Status finish_all_creations(state::Cluster& cluster) {
  const auto is_unfinished = [](const state::TimelineConfig& timeline) { return timeline.creation.has_value(); };
  const auto any = [&] {
    return std::ranges::any_of(cluster.config.tenants, [&](const state::TenantConfig& tenant) {
      return std::ranges::any_of(tenant.timelines, is_unfinished);
    });
  };
  if (!any()) return {};
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  std::vector<TenantTimelineId> unfinished;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (is_unfinished(timeline)) unfinished.push_back({tenant.id, timeline.id});
    }
  }
  Status first;
  for (const TenantTimelineId& id : unfinished) {
    print_line("Finishing the creation of timeline {} of tenant {}, which was interrupted ...", to_string(id.timeline),
               to_string(id.tenant));
    keep_first_error(first, finish_creation(cluster, id.tenant, id.timeline));
  }
  return first;
}

Status create_missed_timelines(state::Cluster& cluster, uint64_t safekeeper_id) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  Status first = finish_deletions(cluster);
  for (state::TenantConfig& tenant : cluster.config.tenants) {
    for (state::TimelineConfig& timeline : tenant.timelines) {
      if (timeline.creation || !is_member(timeline, safekeeper_id) || has_confirmed(timeline, safekeeper_id)) continue;
      const Status created = create_on_safekeeper(cluster.config, safekeeper_id, tenant.id, timeline);
      if (created) {
        // Save the confirmation immediately. If it were lost and the safekeeper then lost its disk, the safekeeper
        // would get an empty timeline again, and vote as if it had never acknowledged anything.
        timeline.confirmed_by.push_back(safekeeper_id);
        HELIUM_TRY(cluster.store());
        continue;
      }
      keep_first_error(first, created);
      // Any error other than a rejection suggests that the safekeeper is unreachable, so skip the remaining timelines.
      if (!is_definite_rejection(created.error())) return first;
    }
  }
  return first;
}

}  // namespace helium::clients
