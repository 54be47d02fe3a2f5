#include "control/core/safekeeper_change.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/process/ports.h"
#include "control/clients/membership_host.h"
#include "control/clients/timelines.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/store/endpoint_records.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "control/store/keys.h"
#include "common/state/notice.h"

namespace helium::control {
namespace {

using walclient::MembershipChange;

bool contains_id(const std::vector<uint64_t>& ids, uint64_t id) { return std::ranges::find(ids, id) != ids.end(); }

// Returns a port for a new safekeeper: the first free one above the highest value that the field `port` (pg_port or
// http_port) has among the existing safekeepers.
uint16_t next_free_port(const state::ClusterConfig& config, uint16_t state::SafekeeperConfig::* port) {
  uint16_t candidate = 0;
  for (const state::SafekeeperConfig& safekeeper : config.safekeepers)
    candidate = std::max(candidate, safekeeper.*port);
  const auto is_configured = [&](uint16_t number) {
    return std::ranges::any_of(config.safekeepers, [&](const state::SafekeeperConfig& safekeeper) {
      return safekeeper.pg_port == number || safekeeper.http_port == number;
    });
  };
  do {
    ++candidate;
  } while (candidate < UINT16_MAX && (is_configured(candidate) || !process::is_port_free({config.host, candidate})));
  return candidate;
}

// Adds a safekeeper to `config` as a spare, which holds no timelines until it replaces another safekeeper. The caller
// must hold the cluster lock and store the configuration afterwards.
Status add_spare_safekeeper(const state::Cluster& cluster, state::ClusterConfig& config, uint64_t id,
                            const SafekeeperAddOptions& options) {
  state::SafekeeperConfig added;
  added.id = id;
  added.pg_port = options.pg_port.value_or(next_free_port(config, &state::SafekeeperConfig::pg_port));
  added.http_port = options.http_port.value_or(next_free_port(config, &state::SafekeeperConfig::http_port));
  added.role = state::SafekeeperRole::kSpare;
  added.node = config.own_node;
  config.safekeepers.push_back(added);
  HELIUM_TRY(state::check_ports_differ(config));
  return make_dirs(cluster.safekeeper_files(id).dir);
}

Status ensure_safekeeper_running(const state::Cluster& cluster, uint64_t id) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_ASSIGN(node::Daemon daemon, node::safekeeper_daemon(cluster, id));
  if (node::find_daemon(daemon)) return {};
  HELIUM_TRY(state::publish_trust(cluster));
  return node::start_daemons({std::move(daemon)});
}

// Validates both safekeeper ids, and adds the new safekeeper if it does not exist.
Status prepare_replacement(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const auto list_safekeeper_ids = [&] {
    std::string text;
    for (const state::SafekeeperConfig& each : cluster.config.safekeepers) {
      if (each.role != state::SafekeeperRole::kRetired) text += fmt::format("{}{}", text.empty() ? "" : ", ", each.id);
    }
    return text;
  };
  if (options.old_id == options.new_id || options.new_id == 0) {
    return fail(ErrorCode::kInvalid,
                fmt::format("safekeeper {} cannot be replaced by {}", options.old_id, options.new_id),
                "The replacement needs its own ID. Create one with 'helium admin safekeeper add'.");
  }
  if (cluster.config.find_safekeeper(options.old_id) == nullptr) {
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no safekeeper {}: this cluster has {}", options.old_id, list_safekeeper_ids()));
  }
  if (options.abort) return {};
  const state::SafekeeperConfig* added = cluster.config.find_safekeeper(options.new_id);
  if (added != nullptr && added->role == state::SafekeeperRole::kRetired) {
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
  if (added == nullptr) {
    HELIUM_TRY(add_spare_safekeeper(cluster, cluster.config, options.new_id, {}));
    HELIUM_TRY(cluster.store());
  }
  return {};
}

// Records the timeline's new membership in the cluster's state, so that computes can find the members.
Status store_membership(state::Cluster& cluster, const TenantId& tenant, const TimelineId& id,
                        const wire::Membership& membership) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    state::TenantConfig* found = config.find_tenant(tenant);
    state::TimelineConfig* timeline = found == nullptr ? nullptr : found->find_timeline(id);
    if (timeline != nullptr) record_membership(*timeline, membership);
    return {};
  });
}

bool is_used(const state::ClusterConfig& config, uint64_t safekeeper_id) {
  return std::ranges::any_of(config.tenants, [&](const state::TenantConfig& tenant) {
    return std::ranges::any_of(tenant.timelines,
                               [&](const auto& each) { return contains_id(each.members, safekeeper_id); });
  });
}

// Finishes interrupted timeline creations, because a membership change needs a majority that has the timeline.
void finish_interrupted_creations(state::Cluster& cluster, uint64_t old_id) {
  const std::vector<state::SafekeeperConfig> safekeepers = cluster.config.safekeepers;
  for (const state::SafekeeperConfig& each : safekeepers) {
    if (each.id == old_id || each.role != state::SafekeeperRole::kActive) continue;
    if (const Status created = clients::create_missed_timelines(cluster, each.id); !created)
      print_line("{}", created.error().full_text());
  }
}

struct ReplacementOutcome {
  size_t changed = 0;
  std::vector<std::string> failed;
  bool all_rejected = false;  // True if every timeline rejected the request as invalid.
};

Status replace_on_timeline(state::Cluster& cluster, const SafekeeperReplaceOptions& options, const TenantId& tenant,
                           const state::TimelineConfig& timeline, const std::string& name) {
  // A frozen primary would not learn of the new members. If it cannot be stopped now, its next wake restarts it.
  (void)stop_frozen(cluster, endpoints_on(cluster, {tenant, timeline.id}));
  MembershipChange::Config request;
  request.id = random_id<ChangerId>();
  request.abort = options.abort;
  request.known = clients::known_members(cluster.config);
  if (!options.abort) {
    request.remove = options.old_id;
    request.add = *wire::find_member(request.known, options.new_id);
  }
  HELIUM_ASSIGN(const wire::Membership membership,
                clients::run_membership_change(cluster.config, tenant, timeline, std::move(request),
                                               [&](const std::string& line) { print_line("{}: {}", name, line); }));
  return store_membership(cluster, tenant, timeline.id, membership);
}

ReplacementOutcome replace_on_all_timelines(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  ReplacementOutcome outcome{.all_rejected = true};
  const state::SharedList<state::TenantConfig> tenants = cluster.config.tenants;
  for (const state::TenantConfig& tenant : tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (timeline.members.empty()) continue;  // The members are chosen at the branch's first start.
      if (!contains_id(timeline.members, options.old_id) && !contains_id(timeline.members, options.new_id)) continue;
      const std::string name = fmt::format("branch '{}' ({})", timeline.branch_name, to_string(timeline.id));
      if (const Status wanted = state::check_not_interrupted(); !wanted)
        return {outcome.changed, {wanted.error().message}};
      // Continue after a failure, because the other timelines still need the replacement.
      if (const Status done = replace_on_timeline(cluster, options, tenant.id, timeline, name)) {
        ++outcome.changed;
      } else {
        outcome.failed.push_back(fmt::format("{}: {}", name, done.error().full_text()));
        if (done.error().code != ErrorCode::kInvalid) outcome.all_rejected = false;
      }
    }
  }
  if (outcome.changed > 0 || outcome.failed.empty()) outcome.all_rejected = false;
  return outcome;
}

// Makes the new safekeeper active and the old one spare. Timelines that are created during the replacement then use the
// new one, so none is left on the old one. restore_roles() undoes this if the request is rejected.
Status switch_roles(state::Cluster& cluster, const SafekeeperReplaceOptions& options, state::ClusterConfig& before) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    before = config;
    config.find_safekeeper(options.new_id)->role = state::SafekeeperRole::kActive;
    state::SafekeeperConfig* old = config.find_safekeeper(options.old_id);
    if (old->role == state::SafekeeperRole::kActive) old->role = state::SafekeeperRole::kSpare;
    return {};
  });
}

Status restore_roles(state::Cluster& cluster, const SafekeeperReplaceOptions& options,
                     const state::ClusterConfig& before) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    for (const uint64_t id : {options.old_id, options.new_id}) {
      config.find_safekeeper(id)->role =
          is_used(config, id) ? state::SafekeeperRole::kActive : before.find_safekeeper(id)->role;
    }
    return {};
  });
}

Status finish_abort(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    state::SafekeeperConfig* old = config.find_safekeeper(options.old_id);
    if (is_used(config, options.old_id)) old->role = state::SafekeeperRole::kActive;
    // After an aborted replacement, the new safekeeper may hold incomplete copies of the WAL, which are useless. Retire
    // it unless a timeline uses it. A later replacement must use a different safekeeper.
    state::SafekeeperConfig* added = config.find_safekeeper(options.new_id);
    if (added != nullptr && !is_used(config, options.new_id)) added->role = state::SafekeeperRole::kRetired;
    return {};
  }));
  print_line("no unfinished replacement remains");
  return {};
}

Status retire_safekeeper(state::Cluster& cluster, uint64_t id) {
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    config.find_safekeeper(id)->role = state::SafekeeperRole::kRetired;
    return {};
  }));
  HELIUM_ASSIGN(node::Daemon daemon, node::safekeeper_daemon(cluster, id));
  if (process::running_pid(daemon.files.pid_file))
    HELIUM_TRY(node::stop_daemons({std::move(daemon)}, node::StopMode::kFast));
  print_line("safekeeper {} is retired; its directory '{}' can be removed", id,
             cluster.safekeeper_files(id).dir.string());
  return {};
}

}  // namespace

void record_membership(state::TimelineConfig& timeline, const wire::Membership& membership) {
  std::vector<uint64_t> before = std::exchange(timeline.members, {});
  for (const wire::Member& member : membership.members) timeline.members.push_back(member.id);
  timeline.generation = membership.generation;
  std::erase_if(timeline.confirmed_by, [&](uint64_t each) { return !wire::is_in(membership.members, each); });
  for (const wire::Member& member : membership.members) {
    // A new member has already received the timeline through the membership change. Add it to confirmed_by, so that
    // it is never sent a request to create the timeline.
    const bool is_new = std::ranges::find(before, member.id) == before.end();
    const bool is_confirmed = std::ranges::find(timeline.confirmed_by, member.id) != timeline.confirmed_by.end();
    if (is_new && !is_confirmed) timeline.confirmed_by.push_back(member.id);
  }
}

Result<uint64_t> add_safekeeper(state::Cluster& cluster, const SafekeeperAddOptions& options) {
  uint64_t id = 1;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) {
    for (const state::SafekeeperConfig& each : config.safekeepers) id = std::max(id, each.id + 1);
    return add_spare_safekeeper(cluster, config, id, options);
  }));
  HELIUM_TRY(ensure_safekeeper_running(cluster, id));
  return id;
}

Status replace_safekeeper(state::Cluster& cluster, const SafekeeperReplaceOptions& options) {
  // An interrupted command may still be changing a timeline.
  HELIUM_ASSIGN(const state::WorkLock lock,
                state::WorkLock::acquire(cluster, fmt::format("the replacement of safekeeper {}", options.old_id)));
  HELIUM_TRY(prepare_replacement(cluster, options));
  if (!options.abort) {
    HELIUM_TRY(ensure_safekeeper_running(cluster, options.new_id));
    finish_interrupted_creations(cluster, options.old_id);
  }
  state::ClusterConfig before;
  if (!options.abort) HELIUM_TRY(switch_roles(cluster, options, before));
  const ReplacementOutcome outcome = replace_on_all_timelines(cluster, options);
  if (!outcome.failed.empty()) {
    if (outcome.all_rejected && !options.abort) HELIUM_TRY(restore_roles(cluster, options, before));
    std::string text;
    for (const std::string& each : outcome.failed) text += (text.empty() ? "" : "; ") + each;
    return fail(ErrorCode::kUnavailable, std::move(text));
  }
  if (options.abort) return finish_abort(cluster, options);
  print_line("safekeeper {} has replaced safekeeper {}, {} timeline{} changed", options.new_id, options.old_id,
             outcome.changed, outcome.changed == 1 ? "" : "s");
  return retire_safekeeper(cluster, options.old_id);
}

}  // namespace helium::control
