#include "control/core/endpoints/inherited_settings.h"

#include <cctype>

namespace helium::control {
namespace {

// These extensions are not marked as trusted, but give an ordinary role no access to files, programs or raw pages.
// docs/guides/extensions.md has the same list.
constexpr const char* kDefaultExtensions[] = {"autoinc",        "bloom",           "dblink",      "dict_xsyn",
                                              "earthdistance",  "insert_username", "intagg",      "moddatetime",
                                              "pg_buffercache", "pg_freespacemap", "pg_prewarm",  "pg_stat_statements",
                                              "pg_visibility",  "pgrowlocks",      "pgstattuple", "postgis",
                                              "postgis_raster", "postgres_fdw",    "vector"};

}  // namespace

std::string normalize_setting_name(std::string name) {
  for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return name;
}

InheritedSettings inherited_settings(const state::ClusterConfig& config, const TenantId& tenant) {
  InheritedSettings result{.pg_settings = config.postgres.settings, .superuser = config.postgres.superuser};
  for (const std::string& name : config.postgres.extensions) {
    if (name == "default")
      result.extensions.insert(result.extensions.end(), std::begin(kDefaultExtensions), std::end(kDefaultExtensions));
    else
      result.extensions.push_back(name);
  }
  const state::TenantConfig* found = config.find_tenant(tenant);
  if (found == nullptr) return result;
  const state::ProjectSettings& settings = found->project.settings;
  result.has_api_settings = settings.default_endpoint_settings.has_value();
  result.superuser = settings.superuser.value_or(result.superuser);
  for (const auto& [name, value] : settings.pg_settings) result.pg_settings[name] = value;
  result.egress = settings.egress.value_or(result.egress);
  result.logical_replication = settings.enable_logical_replication.value_or(false);
  return result;
}

std::map<std::string, std::string> effective_pg_settings(const state::ClusterConfig& config, const TenantId& tenant,
                                                         const std::map<std::string, std::string>& own) {
  const InheritedSettings inherited = inherited_settings(config, tenant);
  std::map<std::string, std::string> settings;
  for (const auto* source : {&inherited.pg_settings, &own}) {
    for (const auto& [name, value] : *source) settings[normalize_setting_name(name)] = value;
  }
  if (inherited.logical_replication) settings["wal_level"] = "logical";
  return settings;
}

}  // namespace helium::control
