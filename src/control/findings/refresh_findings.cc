#include "control/findings/refresh_findings.h"

#include <fmt/ranges.h>
#include "control/features/copies/copy_records.h"

namespace helium::findings {

void add_refresh_findings(const state::Cluster& cluster, Findings& findings) {
  for (const control::Refresh& refresh :
       control::list_flagged_refreshes(cluster).value_or(std::vector<control::Refresh>())) {
    const TenantTimelineId id = cluster.state().find_branch(refresh.branch_id).value_or(TenantTimelineId());
    const state::TenantConfig* const tenant = cluster.config.find_tenant(id.tenant);
    const state::TimelineConfig* const timeline = cluster.config.find_timeline(id);
    if (timeline == nullptr || timeline->branch.deleted || tenant->project.deleted) continue;
    const auto add = [&](KindId kind, const std::string& message) {
      Finding& added = findings.add(kind, message);
      added.project_id = refresh.project_id;
      added.branch_id = refresh.branch_id;
      added.branch_name = timeline->branch_name;
    };
    if (refresh.failed_at != 0)
      add("refresh_failed",
          fmt::format("the refresh of branch '{0}' has failed. Run 'helium masking status {0}' for the reason.",
                      timeline->branch_name));
    for (const control::Generation& generation : refresh.generations) {
      if (!generation.has_weaker_rules && !generation.is_expired) continue;
      std::vector<std::string> names;
      for (const state::TimelineConfig* each : control::branches_on(*tenant, generation))
        names.push_back(each->branch_name);
      if (names.empty()) continue;
      add("generation_outdated",
          fmt::format(
              "generation {} of branch '{}' {}. Reset or delete the branches that use it: {}.", generation.number,
              timeline->branch_name,
              generation.has_weaker_rules ? "has values that the current rules mask" : "is over its maximum age",
              fmt::join(names, ", ")));
    }
  }
}

}  // namespace helium::findings
