// What an import learns of its source's configuration, which it does not take over, and what it tells the user of it.
//
// Pure; the texts are untrusted. Notes name settings and rules, but quote no value that may hold a password.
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
  std::map<std::string, std::string> files;  // those of kConfigFiles that the source's data directory has
  std::set<std::string> slots;               // a base backup has none
};

// One note for each subject: access rules, settings, preloaded libraries, replication slots.
std::vector<std::string> notes_on_config(const SourceConfig& config);

// "a, b, c" for a note. Control characters are replaced, and what goes beyond `most` names is only counted.
std::string list_for_note(const std::vector<std::string>& names, size_t most = 100);

}  // namespace helium::transfer
