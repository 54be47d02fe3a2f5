#include "compute/agent/saved_state/saved_settings.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "compute/agent/postgres/settings.h"
#include "common/io/durable_file.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

Status rename_settings_file(const fs::path& endpoint_dir, const char* from, const char* to) {
  if (::rename((endpoint_dir / from).c_str(), (endpoint_dir / to).c_str()) != 0)
    return fail_errno(fmt::format("rename '{}' to '{}'", from, to), errno);
  return sync_dir(endpoint_dir);
}

}  // namespace

Result<SavedSettings> load_saved_settings(const fs::path& endpoint_dir) {
  SavedSettings saved;
  const Result<std::string> text = read_text_file(endpoint_dir / kSavedSettingsFile);
  if (!text && text.error().code == ErrorCode::kNotFound) return saved;
  if (!text) return fail(text.error());
  std::vector<std::string> unparsed;
  for (pg::SystemSetting& setting : pg::parse_system_settings(*text, &unparsed)) {
    if (Status checked = check_saved_setting(setting); !checked)
      saved.dropped.push_back(checked.error().full_text());
    else
      saved.settings.push_back(std::move(setting));
  }
  for (const std::string& line : unparsed) saved.dropped.push_back(fmt::format("'{}' is not a setting", line));
  return saved;
}

Status disable_saved_settings(const fs::path& endpoint_dir) {
  return rename_settings_file(endpoint_dir, kSavedSettingsFile, kDisabledSettingsFile);
}

Status restore_saved_settings(const fs::path& endpoint_dir) {
  if (::access((endpoint_dir / kDisabledSettingsFile).c_str(), F_OK) != 0) return {};
  // While the old settings were disabled, ALTER SYSTEM may have saved a new file, just before the agent saw that the
  // server was running. Keep the new file in that case, and mark the old one as rejected.
  const bool is_replaced = ::access((endpoint_dir / kSavedSettingsFile).c_str(), F_OK) == 0;
  return rename_settings_file(endpoint_dir, kDisabledSettingsFile,
                              is_replaced ? kRejectedSettingsFile : kSavedSettingsFile);
}

Status reject_saved_settings(const fs::path& endpoint_dir) {
  return rename_settings_file(endpoint_dir, kDisabledSettingsFile, kRejectedSettingsFile);
}

}  // namespace helium::agent
