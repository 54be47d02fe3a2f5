#include "control/core/safekeeper_change.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/process/ports.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/clients/membership_host.h"
#include "control/clients/timelines.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/store/endpoint_records.h"
#include "control/store/keys.h"
#include "node/daemons/daemons.h"

namespace helium::control {
namespace {

using state::SafekeeperRole;

bool contains_id(const std::vector<uint64_t>& ids, uint64_t id) { return std::ranges::find(ids, id) != ids.end(); }

// Adds a spare safekeeper on this node, which holds no timelines until it replaces another safekeeper. Without `id`,
// it gets the next one. Call it within Cluster::update().
Status add_spare_safekeeper(state::Cluster& cluster, std::optional<uint64_t> id, const SafekeeperAddOptions& options,
                            uint64_t replaced_id = 0) {
  HELIUM_TRY(add_safekeeper_to_node(cluster.config, cluster.config.own_node, options));
  state::SafekeeperConfig& added = cluster.config.safekeepers.back();
  added.id = id.value_or(added.id);
  added.role = SafekeeperRole::kSpare;
  HELIUM_TRY(state::check_ports_differ(cluster.config));
  // It gets the disk of the one that it replaces.
  std::error_code ignored;
  const std::filesystem::path old = cluster.safekeeper_files(replaced_id).dir;
  const std::filesystem::path target = read_symlink(old, ignored);
  if (!target.empty() && !exists(target, ignored))
    return fail(
        ErrorCode::kInvalid, fmt::format("directory '{}' is missing", target.string()),
        "Mount a new disk and create that directory. To use the cluster's disk, run 'helium admin safekeeper add' first.");
  return cluster.create_safekeeper_dir(added.id, target.parent_path());
}

Status ensure_safekeeper_running(const state::Cluster& cluster, uint64_t id) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_ASSIGN(node::Daemon daemon, node::safekeeper_daemon(cluster, id));
  if (node::find_daemon(daemon)) return {};
  HELIUM_TRY(state::publish_trust(cluster));
  return node::start_daemons({std::move(daemon)});
}

// Validates both safekeeper ids, and adds the new safekeeper if it does not exist. Call it within Cluster::update().
Status prepare_replacement(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  if (options.old_id == options.new_id || options.new_id == 0) {
    return fail(ErrorCode::kInvalid,
                fmt::format("safekeeper {} cannot be replaced by {}", options.old_id, options.new_id),
                "The replacement needs its own ID. Create one with 'helium admin safekeeper add'.");
  }
  if (cluster.config.find_safekeeper(options.old_id) == nullptr) {
    std::vector<uint64_t> ids;
    for (const state::SafekeeperConfig& each : cluster.config.safekeepers) {
      if (each.role != SafekeeperRole::kRetired) ids.push_back(each.id);
    }
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no safekeeper {}: this cluster has {}", options.old_id, fmt::join(ids, ", ")));
  }
  if (options.abort) return {};
  const state::SafekeeperConfig* added = cluster.config.find_safekeeper(options.new_id);
  if (added != nullptr && added->role == SafekeeperRole::kRetired) {
    return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} was retired and cannot be used again", options.new_id),
                "Create a new safekeeper with 'helium admin safekeeper add'.");
  }
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (!contains_id(timeline.members, options.old_id) || !contains_id(timeline.members, options.new_id)) continue;
      return fail(ErrorCode::kInvalid,
                  fmt::format("safekeeper {} is already a member of branch '{}', together with safekeeper {}",
                              options.new_id, timeline.branch_name, options.old_id),
                  "Choose a safekeeper that is not a member, or create one with 'helium admin safekeeper add'.");
    }
  }
  return added == nullptr ? add_spare_safekeeper(cluster, options.new_id, {}, options.old_id) : Status();
}

// Finishes interrupted timeline creations, because a membership change needs a majority that has the timeline.
void finish_interrupted_creations(state::Cluster& cluster, uint64_t old_id) {
  const std::vector<state::SafekeeperConfig> safekeepers = cluster.config.safekeepers;
  for (const state::SafekeeperConfig& each : safekeepers) {
    if (each.id == old_id || each.role != SafekeeperRole::kActive) continue;
    if (const Status created = clients::create_missed_timelines(cluster, each.id); !created)
      print_line("{}", created.error().full_text());
  }
}

Status replace_on_timeline(state::Cluster& cluster, const SafekeeperReplaceOptions& options, const TenantTimelineId& id,
                           const std::string& name) {
  const auto print = [&](const std::string& line) { print_line("{}: {}", name, line); };
  HELIUM_ASSIGN(const wire::Membership membership,
                change_member(cluster, {id, options.old_id, options.new_id}, options.abort, print, options.stop));
  // Computes find the members in the cluster's state.
  return cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    if (state::TimelineConfig* timeline = config.find_timeline(id)) record_membership(*timeline, membership);
    return {};
  });
}

// Returns the number of changed timelines. The error is kInvalid only if every timeline has rejected the request.
Result<size_t> replace_on_all_timelines(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  size_t changed = 0;
  std::vector<std::string> failures;
  bool have_all_rejected = true;
  const state::SharedList<state::TenantConfig> tenants = cluster.config.tenants;
  for (const state::TenantConfig& tenant : tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (!contains_id(timeline.members, options.old_id) && !contains_id(timeline.members, options.new_id)) continue;
      if (options.stop.stop_requested()) return fail(ErrorCode::kClosed, "the replacement was canceled");
      if (const Status wanted = state::check_not_interrupted(); !wanted)
        return fail(ErrorCode::kUnavailable, wanted.error().message);
      const std::string name = fmt::format("branch '{}' ({})", timeline.branch_name, to_string(timeline.id));
      const Status done = replace_on_timeline(cluster, options, {tenant.id, timeline.id}, name);
      have_all_rejected &= !done && done.error().code == ErrorCode::kInvalid;
      if (done) ++changed;
      // Continue after a failure, because the other timelines still need the replacement.
      if (!done) failures.push_back(fmt::format("{}: {}", name, done.error().full_text()));
    }
  }
  if (failures.empty()) return changed;
  return fail(have_all_rejected ? ErrorCode::kInvalid : ErrorCode::kUnavailable,
              fmt::format("{}", fmt::join(failures, "; ")));
}

// Makes the new safekeeper active and the old one spare first. Timelines that are created during the replacement then
// use the new one, so none is left on the old one. The roles are restored if the request is rejected.
Result<size_t> hand_over_timelines(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  std::map<uint64_t, SafekeeperRole> before;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    SafekeeperRole &old = config.find_safekeeper(options.old_id)->role,
                   &added = config.find_safekeeper(options.new_id)->role;
    before = {{options.old_id, old}, {options.new_id, added}};
    added = SafekeeperRole::kActive;
    if (old == SafekeeperRole::kActive) old = SafekeeperRole::kSpare;
    return {};
  }));
  const Result<size_t> changed = replace_on_all_timelines(cluster, options);
  if (changed || changed.error().code != ErrorCode::kInvalid) return changed;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    for (const auto& [id, role] : before)
      config.find_safekeeper(id)->role = is_safekeeper_used(config, id) ? SafekeeperRole::kActive : role;
    return {};
  }));
  return fail(ErrorCode::kUnavailable, changed.error().message);
}

Status abort_replacement(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  HELIUM_TRY(replace_on_all_timelines(cluster, options));
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    state::SafekeeperConfig* old = config.find_safekeeper(options.old_id);
    if (is_safekeeper_used(config, options.old_id)) old->role = SafekeeperRole::kActive;
    // After an aborted replacement, the new safekeeper may hold incomplete copies of the WAL, which are useless. Retire
    // it unless a timeline uses it. A later replacement must use a different safekeeper.
    state::SafekeeperConfig* added = config.find_safekeeper(options.new_id);
    if (added != nullptr && !is_safekeeper_used(config, options.new_id)) added->role = SafekeeperRole::kRetired;
    return {};
  }));
  print_line("no unfinished replacement remains");
  return {};
}

Status retire_safekeeper(state::Cluster& cluster, uint64_t id) {
  {
    // A command may be starting it. The lock ends before the stop, which takes long if the safekeeper hangs.
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      config.find_safekeeper(id)->role = SafekeeperRole::kRetired;
      return {};
    }));
  }
  HELIUM_ASSIGN(node::Daemon daemon, node::safekeeper_daemon(cluster, id));
  if (process::running_pid(daemon.files.pid_file))
    HELIUM_TRY(node::stop_daemons({std::move(daemon)}, node::StopMode::kFast));
  print_line("safekeeper {} is retired; its directory '{}' can be removed", id,
             cluster.safekeeper_files(id).dir.string());
  return {};
}

}  // namespace

bool is_safekeeper_used(const state::ClusterConfig& config, uint64_t id) {
  return std::ranges::any_of(config.tenants, [&](const state::TenantConfig& tenant) {
    return std::ranges::any_of(tenant.timelines, [&](const auto& each) { return contains_id(each.members, id); });
  });
}

Result<wire::Membership> change_member(state::Cluster& cluster, const clients::MemberChange& change, bool is_abort,
                                       const std::function<void(const std::string&)>& report_progress,
                                       const std::stop_token& stop) {
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, change.id));
  // A frozen primary would not learn of the new members. If it cannot be stopped now, its next wake restarts it.
  (void)stop_frozen(cluster, endpoints);
  const state::TimelineConfig* timeline = std::as_const(cluster.config).find_timeline(change.id);
  if (timeline == nullptr) return fail(ErrorCode::kNotFound, "the timeline has been deleted");
  walclient::MembershipChange::Config request;
  request.id = random_id<ChangerId>();
  request.abort = is_abort;
  for (const wire::Member& member : clients::known_members(cluster.config)) {
    if (member.id == change.to || contains_id(timeline->members, member.id)) request.known.push_back(member);
    if (member.id == change.to && !is_abort) request.add = member;
  }
  if (!is_abort) request.remove = change.from;
  if (!is_abort && request.add.id == 0) return fail(ErrorCode::kInvalid, "the new member does not exist");
  return clients::run_membership_change(cluster.config, change.id.tenant, *timeline, std::move(request),
                                        report_progress, stop);
}

void record_membership(state::TimelineConfig& timeline, const wire::Membership& membership) {
  std::vector<uint64_t> before = std::exchange(timeline.members, {});
  for (const wire::Member& member : membership.members) timeline.members.push_back(member.id);
  timeline.generation = membership.generation;
  std::erase_if(timeline.confirmed_by, [&](uint64_t each) { return !wire::is_in(membership.members, each); });
  for (const wire::Member& member : membership.members) {
    // A new member has already received the timeline through the membership change. Add it to confirmed_by, so that
    // it is never sent a request to create the timeline.
    if (!contains_id(before, member.id) && !contains_id(timeline.confirmed_by, member.id))
      timeline.confirmed_by.push_back(member.id);
  }
}

Status add_safekeeper_to_node(state::ClusterConfig& config, state::NodeId node, const SafekeeperAddOptions& options) {
  state::SafekeeperConfig added{.node = node};
  std::set<uint16_t> used;
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    added.id = std::max(added.id, each.id + 1);
    if (each.node != node) continue;
    // The ports of retired safekeepers are not used again, because old memberships still name them.
    used.insert({each.pg_port, each.http_port});
    added.pg_port = std::max(added.pg_port, each.pg_port);
    added.http_port = std::max(added.http_port, each.http_port);
  }
  const state::NodeConfig* host = config.find_node(node);
  if (host == nullptr || used.empty()) return fail(ErrorCode::kExists, "the node no longer has safekeepers");
  used.insert(host->port);
  for (const state::PageserverConfig& each : config.pageservers) {
    if (each.node == node) used.insert({each.port, each.http_port});
  }
  const auto is_taken_here = [&](uint16_t port) {
    return state::port_owner(config, port) || !process::is_port_free({config.host, port});
  };
  for (uint16_t* port : {&added.pg_port, &added.http_port}) {
    while (*port != 0 && (used.contains(*port) || (node == config.own_node && is_taken_here(*port)))) ++*port;
    if (*port == 0) return fail(ErrorCode::kInvalid, fmt::format("node '{}' has no port for a safekeeper", host->name));
    used.insert(*port);
  }
  added.pg_port = options.pg_port.value_or(added.pg_port);
  added.http_port = options.http_port.value_or(added.http_port);
  if (!host->host.empty()) added.advertised = {host->host, added.pg_port, added.http_port};
  config.safekeepers.push_back(std::move(added));
  return {};
}

Result<uint64_t> add_safekeeper(state::Cluster& cluster, const SafekeeperAddOptions& options) {
  HELIUM_TRY(cluster.update([&](state::ClusterConfig&) { return add_spare_safekeeper(cluster, {}, options); }));
  const uint64_t id = cluster.config.safekeepers.back().id;
  HELIUM_TRY(ensure_safekeeper_running(cluster, id));
  return id;
}

Status replace_safekeeper(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  // An interrupted command may still be changing a timeline.
  HELIUM_ASSIGN(const state::WorkLock lock,
                state::WorkLock::acquire(cluster, fmt::format("the replacement of safekeeper {}", options.old_id)));
  HELIUM_TRY(cluster.update([&](state::ClusterConfig&) { return prepare_replacement(cluster, options); }));
  if (options.abort) return abort_replacement(cluster, options);
  HELIUM_TRY(ensure_safekeeper_running(cluster, options.new_id));
  finish_interrupted_creations(cluster, options.old_id);
  HELIUM_ASSIGN(const size_t changed, hand_over_timelines(cluster, options));
  print_line("safekeeper {} has replaced safekeeper {}, {} timeline{} changed", options.new_id, options.old_id, changed,
             changed == 1 ? "" : "s");
  return retire_safekeeper(cluster, options.old_id);
}

}  // namespace helium::control
