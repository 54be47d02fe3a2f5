#include "cli/safekeeper_change.h"

#include <fmt/format.h>

#include <algorithm>

#include "cli/commands/commands.h"
#include "control/node/daemons.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "common/io/durable_file.h"
#include "control/clients/membership_host.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

using walclient::MembershipChange;

bool has(const std::vector<uint64_t>& ids, uint64_t id) { return std::ranges::find(ids, id) != ids.end(); }

// Returns the first free port above the ports of this kind that the safekeepers already use.
uint16_t free_port(const ClusterConfig& config, uint16_t SafekeeperConfig::*port) {
  uint16_t candidate = 0;
  for (const SafekeeperConfig& safekeeper : config.safekeepers) candidate = std::max(candidate, safekeeper.*port);
  const auto is_ours = [&](uint16_t number) {
    return std::ranges::any_of(config.safekeepers, [&](const SafekeeperConfig& safekeeper) {
      return safekeeper.pg_port == number || safekeeper.http_port == number;
    });
  };
  do {
    ++candidate;
  } while (candidate < UINT16_MAX && (is_ours(candidate) || !is_port_free({config.host, candidate})));
  return candidate;
}

// Adds a spare safekeeper to `config`. The caller must hold the cluster lock and store the configuration afterwards.
Status enlist(const Cluster& cluster, ClusterConfig& config, uint64_t id, const SafekeeperAddOptions& options) {
  SafekeeperConfig added;
  added.id = id;
  added.pg_port = options.pg_port.value_or(free_port(config, &SafekeeperConfig::pg_port));
  added.http_port = options.http_port.value_or(free_port(config, &SafekeeperConfig::http_port));
  added.role = SafekeeperRole::kSpare;
  config.safekeepers.push_back(added);
  HELIUM_TRY(check_ports_differ(config));
  return make_folders(cluster.safekeeper_files(id).folder);
}

Status start_it(const Cluster& cluster, uint64_t id) {
  HELIUM_ASSIGN(Daemon daemon, safekeeper_daemon(cluster, id));
  if (find_daemon(daemon)) return {};
  return start_daemons({std::move(daemon)});
}

// Validates both safekeeper ids and starts the new safekeeper, creating it first if it does not exist.
Status make_ready(Cluster& cluster, const SafekeeperReplaceOptions& options) {
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const auto name_all = [&] {
    std::string text;
    for (const SafekeeperConfig& each : cluster.config.safekeepers) {
      if (each.role != SafekeeperRole::kRetired) text += fmt::format("{}{}", text.empty() ? "" : ", ", each.id);
    }
    return text;
  };
  if (options.old_id == options.new_id || options.new_id == 0) {
    return fail(ErrorCode::kInvalid,
                fmt::format("safekeeper {} cannot be replaced by {}", options.old_id, options.new_id),
                "The replacement needs its own ID. Create one with 'helium safekeeper add'.");
  }
  if (cluster.config.find_safekeeper(options.old_id) == nullptr) {
    return fail(ErrorCode::kNotFound, fmt::format("there is no safekeeper {}: this cluster has {}", options.old_id, name_all()));
  }
  if (options.abort) return {};
  const SafekeeperConfig* added = cluster.config.find_safekeeper(options.new_id);
  if (added != nullptr && added->role == SafekeeperRole::kRetired) {
    return fail(ErrorCode::kInvalid,
                fmt::format("safekeeper {} was retired and cannot be used again", options.new_id),
                "Create a new safekeeper with 'helium safekeeper add'.");
  }
  for (const TenantConfig& tenant : cluster.config.tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) {
      if (!has(timeline.members, options.old_id) || !has(timeline.members, options.new_id)) continue;
      return fail(ErrorCode::kInvalid,
                  fmt::format("safekeeper {} is already a member of branch '{}', together with safekeeper {}", options.new_id, timeline.branch_name, options.old_id),
                  "Choose a safekeeper that is not a member, or create one with 'helium safekeeper add'.");
    }
  }
  if (added == nullptr) {
    HELIUM_TRY(enlist(cluster, cluster.config, options.new_id, {}));
    HELIUM_TRY(cluster.store());
  }
  return start_it(cluster, options.new_id);
}

// Records the timeline's new membership in the cluster's state, so that computes can find the members.
Status remember(Cluster& cluster, const TenantId& tenant, const TimelineId& id, const wire::Membership& membership) {
  return cluster.update([&](ClusterConfig& config) -> Status {
    TenantConfig* found = config.find_tenant(tenant);
    TimelineConfig* timeline = found == nullptr ? nullptr : found->find_timeline(id);
    if (timeline == nullptr) return {};
    std::vector<uint64_t> before = std::exchange(timeline->members, {});
    for (const wire::Member& member : membership.members) timeline->members.push_back(member.id);
    timeline->generation = membership.generation;
    std::erase_if(timeline->confirmed_by, [&](uint64_t each) { return !wire::is_in(membership.members, each); });
    for (const wire::Member& member : membership.members) {
      // The membership change gave a new member the timeline, so never send it a request to create the timeline.
      const bool is_new = std::ranges::find(before, member.id) == before.end();
      const bool is_noted = std::ranges::find(timeline->confirmed_by, member.id) != timeline->confirmed_by.end();
      if (is_new && !is_noted) timeline->confirmed_by.push_back(member.id);
    }
    return {};
  });
}

bool is_used(const ClusterConfig& config, uint64_t safekeeper_id) {
  return std::ranges::any_of(config.tenants, [&](const TenantConfig& tenant) {
    return std::ranges::any_of(tenant.timelines, [&](const auto& each) { return has(each.members, safekeeper_id); });
  });
}

// Finishes interrupted timeline creations, because a membership change needs a majority that has the timeline.
void create_where_it_was_interrupted(Cluster& cluster, uint64_t old_id) {
  const std::vector<SafekeeperConfig> safekeepers = cluster.config.safekeepers;
  for (const SafekeeperConfig& each : safekeepers) {
    if (each.id == old_id || each.role != SafekeeperRole::kActive) continue;
    if (const Status created = create_missed_timelines(cluster, each.id); !created)
      say("{}", created.error().full_text());
  }
}

struct Outcome {
  size_t changed = 0;
  std::vector<std::string> failed;
  bool is_refused = false;  // True if every timeline rejected the request as invalid.
};

Status replace_at(Cluster& cluster, const SafekeeperReplaceOptions& options, const TenantId& tenant,
                  const TimelineConfig& timeline, const std::string& name) {
  MembershipChange::Config order;
  order.id = random_id<ChangerId>();
  order.abort = options.abort;
  order.known = known_members(cluster.config);
  if (!options.abort) {
    order.remove = options.old_id;
    order.add = *wire::find_member(order.known, options.new_id);
  }
  HELIUM_ASSIGN(const wire::Membership membership,
                run_membership_change(cluster.config, tenant, timeline, std::move(order),
                                      [&](const std::string& line) { say("{}: {}", name, line); }));
  return remember(cluster, tenant, timeline.id, membership);
}

Outcome replace_everywhere(Cluster& cluster, const SafekeeperReplaceOptions& options) {
  Outcome outcome{.is_refused = true};
  const std::vector<TenantConfig> tenants = cluster.config.tenants;
  for (const TenantConfig& tenant : tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) {
      if (timeline.members.empty()) continue;  // The members are chosen at the branch's first start.
      if (!has(timeline.members, options.old_id) && !has(timeline.members, options.new_id)) continue;
      const std::string name = fmt::format("branch '{}' ({})", timeline.branch_name, to_string(timeline.id));
      // Continue after a failure, because the other timelines still need the replacement.
      if (const Status done = replace_at(cluster, options, tenant.id, timeline, name)) {
        ++outcome.changed;
      } else {
        outcome.failed.push_back(fmt::format("{}: {}", name, done.error().full_text()));
        if (done.error().code != ErrorCode::kInvalid) outcome.is_refused = false;
      }
    }
  }
  if (outcome.changed > 0 || outcome.failed.empty()) outcome.is_refused = false;
  return outcome;
}

// Makes the new safekeeper active and the old one spare. New timelines then use the new one, so the replacement misses
// none. restore_roles() undoes this if the request is rejected.
Status switch_roles(Cluster& cluster, const SafekeeperReplaceOptions& options, ClusterConfig& before) {
  return cluster.update([&](ClusterConfig& config) -> Status {
    before = config;
    config.find_safekeeper(options.new_id)->role = SafekeeperRole::kActive;
    SafekeeperConfig* old = config.find_safekeeper(options.old_id);
    if (old->role == SafekeeperRole::kActive) old->role = SafekeeperRole::kSpare;
    return {};
  });
}

Status restore_roles(Cluster& cluster, const SafekeeperReplaceOptions& options, const ClusterConfig& before) {
  return cluster.update([&](ClusterConfig& config) -> Status {
    for (const uint64_t id : {options.old_id, options.new_id}) {
      config.find_safekeeper(id)->role = is_used(config, id) ? SafekeeperRole::kActive : before.find_safekeeper(id)->role;
    }
    return {};
  });
}

Status finish_abort(Cluster& cluster, const SafekeeperReplaceOptions& options) {
  HELIUM_TRY(cluster.update([&](ClusterConfig& config) -> Status {
    SafekeeperConfig* old = config.find_safekeeper(options.old_id);
    if (is_used(config, options.old_id)) old->role = SafekeeperRole::kActive;
    // The new safekeeper's partial copies are useless, so retire it. A later attempt must use a different one.
    SafekeeperConfig* added = config.find_safekeeper(options.new_id);
    if (added != nullptr && !is_used(config, options.new_id)) added->role = SafekeeperRole::kRetired;
    return {};
  }));
  say("no unfinished replacement remains");
  return {};
}

Status retire(Cluster& cluster, uint64_t id) {
  HELIUM_TRY(cluster.update([&](ClusterConfig& config) -> Status {
    config.find_safekeeper(id)->role = SafekeeperRole::kRetired;
    return {};
  }));
  HELIUM_ASSIGN(Daemon daemon, safekeeper_daemon(cluster, id));
  if (running_pid(daemon.files.pid_file)) HELIUM_TRY(stop_daemons({std::move(daemon)}, StopMode::kFast));
  say("safekeeper {} is retired; its directory '{}' can be removed", id, cluster.safekeeper_files(id).folder.string());
  return {};
}

}  // namespace

Status add_safekeeper(const SafekeeperAddOptions& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  uint64_t id = 0;
  for (const SafekeeperConfig& each : cluster.config.safekeepers) id = std::max(id, each.id);
  ++id;
  HELIUM_TRY(enlist(cluster, cluster.config, id, options));
  HELIUM_TRY(cluster.store());
  HELIUM_TRY(start_it(cluster, id));
  say("safekeeper {} was added as a spare. To use it, run 'helium safekeeper replace OLD {}'.", id, id);
  return {};
}

Status replace_safekeeper(const SafekeeperReplaceOptions& options) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_TRY(make_ready(cluster, options));
  if (!options.abort) create_where_it_was_interrupted(cluster, options.old_id);
  ClusterConfig before;
  if (!options.abort) HELIUM_TRY(switch_roles(cluster, options, before));
  const Outcome outcome = replace_everywhere(cluster, options);
  if (!outcome.failed.empty()) {
    if (outcome.is_refused && !options.abort) HELIUM_TRY(restore_roles(cluster, options, before));
    std::string text;
    for (const std::string& each : outcome.failed) text += (text.empty() ? "" : "; ") + each;
    return fail(ErrorCode::kUnavailable, std::move(text));
  }
  if (options.abort) return finish_abort(cluster, options);
  say("safekeeper {} has replaced safekeeper {}, {} timeline{} changed", options.new_id, options.old_id,
      outcome.changed, outcome.changed == 1 ? "" : "s");
  return retire(cluster, options.old_id);
}

}  // namespace helium::cli
