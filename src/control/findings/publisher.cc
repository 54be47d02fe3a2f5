#include "control/findings/publisher.h"

#include "control/core/events/events.h"
#include "control/core/events/records.h"
#include "control/store/documents.h"

namespace helium::findings {
namespace {

constexpr const char* kAnnouncedKind = "announced_findings";

}  // namespace

Announced Announcements::update(Clock::time_point now, const std::vector<Finding>& current, Announced announced) {
  const auto before = std::exchange(differs_since_, {});
  const auto has_differed_for = [&](const std::string& key, Clock::duration time) {
    return now - (differs_since_[key] = before.contains(key) ? before.at(key) : now) >= time &&
           differs_since_.erase(key) > 0;
  };
  std::map<std::string, size_t> open;
  for (const auto& [key, each] : announced)
    for (const std::string& group : {each.id, each.id + "/" + each.project_id}) ++open[group];
  std::set<std::string> keys;
  for (const Finding& each : current) {
    const std::string key = fmt::format("{}/{}/{}/{}", each.id, each.node, each.project_id, each.branch_id);
    if (!keys.insert(key).second || announced.contains(key)) continue;
    // One project must not keep the findings of others from being announced.
    if ((!each.project_id.empty() && ++open[each.id + "/" + each.project_id] > kOpenPerKindMax / 10) ||
        ++open[each.id] > kOpenPerKindMax)
      continue;
    if (has_differed_for(key, kOpenAfter)) announced[key] = each;
  }
  std::erase_if(announced, [&](const auto& each) {
    return !keys.contains(each.first) && has_differed_for(each.first, kResolvedAfter);
  });
  return announced;
}

Publisher::Publisher(prometheus::Registry& registry)
    : family_(prometheus::BuildGauge()
                  .Name("helium_control_findings")
                  .Help("Number of current findings")
                  .Register(registry)) {}

Status Publisher::publish(const state::Cluster& cluster, Observations observed) {
  observed.nodes = controller::fetch_node_overview(cluster.config);
  Findings findings = judge(cluster, observed, Scope::kRunningProjects);
  std::ranges::copy(inspected_.list, std::back_inserter(findings.list));
  set_gauges(findings.list);
  const Status sent = send_events(cluster, findings.list);
  // During an outage, the inspection would wait for timeouts, and delay the findings that matter.
  if (Announcements::Clock::now() - inspected_at_ <
      std::chrono::seconds(observed.nodes.reports.size() < cluster.config.nodes.size() ? 600 : 60))
    return sent;
  inspected_ = {};
  inspect_projects(cluster, observed.storage, Scope::kRunningProjects, inspected_);
  // A failed agent is replaced within seconds, so this result would be outdated. judge() reports wakes that keep
  // failing.
  std::erase_if(inspected_.list, [](const Finding& each) { return each.id == "endpoint_failed"; });
  inspected_at_ = Announcements::Clock::now();
  return sent;
}

void Publisher::set_gauges(const std::vector<Finding>& current) {
  std::map<prometheus::Labels, double> counts;
  for (const Finding& each : current)
    ++counts[{{"id", each.id}, {"level", each.is_critical ? "critical" : each.severity}, {"node", each.node}}];
  std::set<prometheus::Gauge*> outdated = std::exchange(gauges_, {});
  for (const auto& [labels, count] : counts) {
    prometheus::Gauge& gauge = family_.Add(labels, count);
    gauge.Set(count);
    outdated.erase(*gauges_.insert(&gauge).first);
  }
  for (prometheus::Gauge* each : outdated) family_.Remove(each);
}

Status Publisher::send_events(const state::Cluster& cluster, const std::vector<Finding>& current) {
  const Result<TenantId> project = parse_tenant_id(cluster.config.control.findings_project);
  if (!project || cluster.config.find_tenant(*project) == nullptr) return {};
  HELIUM_ASSIGN(const auto webhooks, control::list_webhooks(cluster, *project));
  if (webhooks.empty()) return {};  // The first webhook then gets the findings that are already open.
  const std::string id = to_string(*project);
  HELIUM_ASSIGN(const Announced before, control::load_document<Announced>(cluster, kAnnouncedKind, id));
  const Announced after = announcements_.update(Announcements::Clock::now(), current, before);
  std::vector<state::Document> writes{{kAnnouncedKind, id, id, json_text(after)}};
  bool has_changed = false;
  const auto announce = [&](const char* type, const Announced& all, const Announced& except) {
    for (const auto& [key, each] : all) {
      if (except.contains(key)) continue;
      has_changed = true;
      std::ranges::move(control::event_documents(cluster, *project, type, {{"finding", each}}),
                        std::back_inserter(writes));
    }
  };
  announce("finding.opened", after, before);
  announce("finding.resolved", before, after);
  return has_changed ? cluster.state().put(writes) : Status();
}

}  // namespace helium::findings
