// The settings that an endpoint gets from its project and from the installation. They are not copied into the
// endpoint's record, but looked up at each start. So a change applies to all branches and read replicas, old and new.
// The functions do no I/O. docs/operations/postgresql-settings.md describes the order of precedence.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/state/config.h"

namespace helium::control {

struct InheritedSettings {
  std::map<std::string, std::string> pg_settings;  // The installation's, overridden by the project's.
  std::vector<std::string> extensions;             // The allow list, with the word "default" expanded.
  bool superuser = false;                          // The members of helium_owner are superusers.
  bool logical_replication = false;
  bool has_api_settings = false;  // The project was created or changed through the API or with `helium project`.
  std::string egress = "none";    // See common/sandbox/egress.h. It applies only with isolation.
};

// Returns the name in lower case. PostgreSQL ignores the case of a setting's name.
std::string normalize_setting_name(std::string name);

// For an unknown tenant, returns the settings of the installation.
InheritedSettings inherited_settings(const state::ClusterConfig& config, const TenantId& tenant);

// Returns the PostgreSQL settings that an endpoint starts with, whose own settings are `own`.
std::map<std::string, std::string> effective_pg_settings(const state::ClusterConfig& config, const TenantId& tenant,
                                                         const std::map<std::string, std::string>& own);

}  // namespace helium::control
