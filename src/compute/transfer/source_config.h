// Holds the configuration of an import's source and turns it into notes for the user. The configuration itself is not
// imported.
//
// The functions are pure and treat the file contents as untrusted. Notes name settings and rules, but never quote a
// value that may contain a password.
// Source: PostgreSQL 14 to 18 guc-file.l, hba.c.

#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace helium::transfer {

inline constexpr const char* kConfigFiles[] = {"postgresql.conf", "postgresql.auto.conf", "pg_hba.conf"};
inline constexpr size_t kConfigFileBytes = 256 << 10;  // the rest of a file is not read

struct SourceConfig {
  std::map<std::string, std::string> files;  // Contents of those kConfigFiles that exist in the source, by name.
  std::set<std::string> slots;               // Names of replication slots. A base backup has none.
};

// Returns one note per subject: access rules, settings, preloaded libraries and replication slots.
std::vector<std::string> notes_on_config(const SourceConfig& config);

// Formats names as "a, b, c" for a note. Control characters are replaced, and names beyond `max_names` are only
// counted.
std::string list_for_note(const std::vector<std::string>& names, size_t max_names = 100);

}  // namespace helium::transfer
