#include "control/features/sources/source.h"

#include <fmt/format.h>

namespace helium::sources {
namespace {

// PostgreSQL shows only the version of ICU's root collation, which follows the version of Unicode.
// Source: ICU's ucol_getVersion().
bool has_collation_version(const std::string& platform, const std::string& version) {
  constexpr std::pair<int, const char*> kRootVersions[] = {
      {67, "153.14"},  {70, "153.112"}, {71, "153.112"}, {72, "153.120"}, {73, "153.120"},
      {74, "153.121"}, {75, "153.121"}, {76, "153.128"}, {77, "153.128"}, {78, "153.136"}};
  for (const auto& [icu, root] : kRootVersions)
    if (platform.ends_with(fmt::format("ICU {}", icu)) && version == fmt::format("icu {}", root)) return true;
  return version.starts_with("libc ") && platform.contains(" g" + version + ",");
}

}  // namespace

SourceAction choose_action(const Source& source, bool has_branch, bool has_open_operation, state::UnixMillis now) {
  using enum SourceAction;
  if (has_open_operation) return kWait;
  if (source.cut_over_at != 0) {
    const bool is_watched = source.has_run_after_cutover || now - source.cut_over_at < 7 * kDayMs;
    return has_branch && !source.is_removed && is_watched ? kWatchOldServer : kForget;
  }
  if (source.is_removed || !has_branch) return source.is_restored ? kForget : kRemove;
  if (source.is_paused) return kStop;
  if (source.order.needs_copy) return now >= source.next_copy_at ? kCopy : kStop;
  return kFollow;
}

const state::TimelineConfig* followed_timeline(const state::ClusterConfig& config, const Source& source) {
  const state::TenantConfig* const tenant = config.find_tenant(source.tenant);
  if (tenant == nullptr || tenant->project.deleted) return nullptr;
  for (const state::TimelineConfig& each : tenant->timelines)
    if (each.branch.id == source.branch_id && !each.branch.deleted) return &each;
  return nullptr;
}

bool prevents_following(const wire::SourceProblem& problem, const wire::SourceOptions& options) {
  return problem.level == wire::ProblemLevel::kBlocker ||
         (problem.level == wire::ProblemLevel::kRisk && std::ranges::count(options.accepted_risks, problem.id) == 0);
}

void compare_with_installation(const Installation& installed, wire::SourceCheck& check) {
  using enum wire::ProblemLevel;
  for (const std::string& name : check.extensions) {
    if (!installed.extensions.contains(name))
      check.problems.push_back(
          {"missing_extension", kRisk,
           fmt::format(
               "The extension {} is not installed on Helium's machines, so its objects do not work on branches.",
               name)});
  }
  if (check.mode != wire::SourceMode::kPhysical) return;
  if (check.minor_version > installed.minor_version)
    check.problems.push_back(
        {"newer_version", kWarning,
         fmt::format(
             "The source has PostgreSQL {0}.{1}, and Helium has {0}.{2}. Minor versions can change WAL records, so update Helium and its PostgreSQL.",
             check.pg_version, check.minor_version, installed.minor_version)});
  for (const std::string& version : check.collation_versions) {
    if (!has_collation_version(installed.platform, version))
      check.problems.push_back(
          {"collation_version", kRisk,
           fmt::format(
               "The source sorts text with {}, and Helium has another version, so indexes could miss rows. If you accept this, each new branch first rebuilds those indexes.",
               version)});
  }
}

std::string removal_sql(const Source& source) {
  return fmt::format("SELECT pg_drop_replication_slot('{}');", source.order.slot) +
         (source.is_logical()
              ? fmt::format(" DROP PUBLICATION {0}; DROP SCHEMA IF EXISTS {0} CASCADE;", source.order.slot)
              : "");
}

}  // namespace helium::sources
