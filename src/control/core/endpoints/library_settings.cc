#include "control/core/endpoints/library_settings.h"

#include <filesystem>
#include <set>
#include <sstream>

#include "common/pg/files/system_settings.h"
#include "common/state/endpoint.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/system_settings.h"
#include "control/store/endpoint_records.h"

namespace helium::control {

std::map<std::string, std::string> select_library_settings(const std::map<std::string, std::string>& settings) {
  const auto preloaded = settings.find("shared_preload_libraries");
  std::istringstream list(preloaded == settings.end() ? "" : preloaded->second);
  std::set<std::string> prefixes;
  for (std::string library; std::getline(list, library, ',');) {
    std::erase_if(library, [](char c) { return c == ' ' || c == '"'; });
    const std::string name = normalize_setting_name(std::filesystem::path(library).stem().string());
    prefixes.insert({name, name.substr(name.starts_with("pg_") ? 3 : 0)});
  }
  std::map<std::string, std::string> selected;
  for (const auto& [name, value] : settings) {
    if (name == "shared_preload_libraries" || name == "dynamic_library_path" || name == "extension_control_path" ||
        (name.contains('.') && prefixes.contains(name.substr(0, name.find('.')))))
      selected[name] = value;
  }
  return selected;
}

Result<std::map<std::string, std::string>> load_library_settings(const state::Cluster& cluster,
                                                                 const TenantTimelineId& id) {
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  const Endpoint* const primary = primary_among(endpoints, id.timeline);
  if (primary == nullptr) return select_library_settings(effective_pg_settings(cluster.config, id.tenant, {}));
  std::map<std::string, std::string> settings = effective_pg_settings(cluster.config, id.tenant, primary->settings);
  (void)import_system_settings(cluster, *primary);  // If its node is down, the stored settings must do.
  HELIUM_ASSIGN(const std::string text, stored_system_settings_text(cluster, primary->name));
  for (const pg::SystemSetting& each : pg::parse_system_settings(text)) settings[each.name] = each.value;
  return select_library_settings(settings);
}

}  // namespace helium::control
