#include "control/clients/safekeeper_listing.h"

#include <utility>

#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

// Throws nlohmann::json::exception if the entry is invalid.
SafekeeperListing::Entry decode_listed_timeline(const nlohmann::json& listed) {
  using enum WalCopy::State;
  SafekeeperListing::Entry entry;
  entry.copy.state = listed.at("state") == "broken" ? kDamaged : kNotReady;
  if (listed.at("state") != "active") return entry;
  const auto lsn = [&](const char* name) { return parse_lsn(listed.value(name, "")).value_or(Lsn()); };
  const auto number = [&](const char* name) {
    return listed.contains(name) ? listed[name].get_ref<const uint64_t&>() : 0;
  };
  entry.copy = {listed.value("filling", false) ? kNotReady : kPresent, number("log_term"), lsn("flush_lsn"),
                lsn("commit_lsn")};
  entry.remote_consistent_lsn = lsn("remote_consistent_lsn");
  entry.generation = static_cast<uint32_t>(number("generation"));
  entry.is_joint = listed.value("is_joint", false);
  // Only a joint membership can end the filling state, so this copy would never count (docs/protocols/membership.md).
  if (entry.copy.state == kNotReady && !entry.is_joint) entry.copy.state = kDamaged;
  return entry;
}

}  // namespace

bool SafekeeperListing::update(const state::ClusterConfig& config, uint64_t safekeeper_id) {
  const auto response = get_json_from_safekeeper(config, safekeeper_id, "/v1/timeline?brief=true&cursor=" + cursor);
  return response && apply(*response);
}

bool SafekeeperListing::apply(const nlohmann::json& response) try {
  const nlohmann::json& entries = response.at("timelines");
  if (!entries.is_array()) return false;
  std::map<TenantTimelineId, std::optional<Entry>> updates;
  for (const nlohmann::json& listed : entries) {
    const auto tenant = parse_tenant_id(listed.value("tenant_id", ""));
    const auto timeline = parse_timeline_id(listed.value("timeline_id", ""));
    const std::optional<Entry> entry = decode_listed_timeline(listed);
    if (!tenant || !timeline) return false;
    updates[{*tenant, *timeline}] = listed["state"] == "deleted" ? std::nullopt : entry;
  }
  const bool is_complete = response.at("is_complete").get<bool>();
  cursor = response.at("cursor").get<std::string>();
  if (is_complete) {
    for (const auto& [id, entry] : std::exchange(timelines, {})) changed.insert(id);
  }
  for (const auto& [id, entry] : updates) {
    changed.insert(id);
    if (entry)
      timelines[id] = *entry;
    else
      timelines.erase(id);
  }
  return true;
} catch (const nlohmann::json::exception&) {
  return false;
}

}  // namespace helium::clients
