// Manages the settings that ALTER SYSTEM made in earlier runs. They are saved as postgresql.auto.conf next to
// endpoint.json.
//
// The file layer writes this copy when ALTER SYSTEM syncs its own file
// (compute/vfs/preload/postgres/system_settings.h), and each run starts with it. PostgreSQL validates values when they
// are set, but does not check that it can start with them. So if the server does not start, the file is renamed to
// kDisabledSettingsFile. If the server then starts without it, the file becomes kRejectedSettingsFile. Otherwise the
// file is restored, also if the compute exited in the meantime.
//
// Errors: kIo. Threads: not thread-safe.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/pg/files/system_settings.h"

namespace helium::agent {

inline constexpr const char* kSavedSettingsFile = "postgresql.auto.conf";
inline constexpr const char* kDisabledSettingsFile = "postgresql.auto.conf.aside";
inline constexpr const char* kRejectedSettingsFile = "postgresql.auto.conf.refused";

struct SavedSettings {
  std::vector<pg::SystemSetting> settings;
  std::vector<std::string> dropped;  // One line for each setting that was left out, with the reason.
};
// Reads the saved settings. The result is empty if there is no file.
Result<SavedSettings> load_saved_settings(const std::filesystem::path& endpoint_dir);

// Renames the saved postgresql.auto.conf to kDisabledSettingsFile, so that the next run starts without the ALTER SYSTEM
// settings.
Status disable_saved_settings(const std::filesystem::path& endpoint_dir);
// Undoes disable_saved_settings(), if it was called. If ALTER SYSTEM has written a newer file since, the disabled file
// is renamed to kRejectedSettingsFile instead.
Status restore_saved_settings(const std::filesystem::path& endpoint_dir);
// Disables the settings permanently, by renaming the disabled file to kRejectedSettingsFile. Call it after PostgreSQL
// has started without the settings.
Status reject_saved_settings(const std::filesystem::path& endpoint_dir);

}  // namespace helium::agent
