// The settings with which Helium opens a superuser session in a database that a tenant controls.
//
// The owner of a database can give it settings with ALTER DATABASE ... SET, and they apply to a superuser's session
// too. Settings in the startup packet take precedence over them, and are in force before any login trigger runs. The
// functions are pure and thread safe.
// Source: PostgreSQL 14 to 18 postinit.c (process_startup_options), event_trigger.c.

#pragma once

#include <map>
#include <string>

namespace helium::pg {

// Returns the settings by name. No name or value contains a space. `pg_version` is the server's major version.
inline std::map<std::string, std::string> admin_session_settings(int pg_version) {
  std::map<std::string, std::string> settings{{"search_path", "pg_catalog"},
                                              {"role", "none"},
                                              {"local_preload_libraries", ""},
                                              {"standard_conforming_strings", "on"},
                                              {"default_transaction_read_only", "off"},
                                              {"exit_on_error", "off"},
                                              {"statement_timeout", "0"},
                                              {"lock_timeout", "0"},
                                              {"idle_session_timeout", "0"},
                                              {"idle_in_transaction_session_timeout", "0"}};
  if (pg_version >= 17) settings.insert({{"event_triggers", "off"}, {"transaction_timeout", "0"}});
  return settings;
}

// Returns admin_session_settings() formatted for libpq's PGOPTIONS.
inline std::string admin_session_options(int pg_version) {
  std::string options;
  for (const auto& [name, value] : admin_session_settings(pg_version)) options += " -c " + name + "=" + value;
  return options.substr(1);
}

}  // namespace helium::pg
