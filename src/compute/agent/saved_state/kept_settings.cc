#include "compute/agent/saved_state/kept_settings.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "compute/agent/postgres/settings.h"
#include "common/io/durable_file.h"

namespace helium::compute {
namespace {

namespace fs = std::filesystem;

Status rename_kept(const fs::path& endpoint_dir, const char* from, const char* to) {
  if (::rename((endpoint_dir / from).c_str(), (endpoint_dir / to).c_str()) != 0)
    return fail_errno(fmt::format("rename '{}' to '{}'", from, to), errno);
  return sync_folder(endpoint_dir);
}

}  // namespace

Result<KeptSettings> load_kept_settings(const fs::path& endpoint_dir) {
  KeptSettings kept;
  const Result<std::string> text = read_text_file(endpoint_dir / kKeptFile);
  if (!text && text.error().code == ErrorCode::kNotFound) return kept;
  if (!text) return fail(text.error());
  std::vector<std::string> unread;
  for (pg::SystemSetting& setting : pg::parse_system_settings(*text, &unread)) {
    if (Status checked = check_kept_setting(setting); !checked)
      kept.dropped.push_back(checked.error().full_text());
    else
      kept.settings.push_back(std::move(setting));
  }
  for (const std::string& line : unread) kept.dropped.push_back(fmt::format("'{}' is not a setting", line));
  return kept;
}

Status set_kept_aside(const fs::path& endpoint_dir) { return rename_kept(endpoint_dir, kKeptFile, kAsideFile); }

Status bring_kept_back(const fs::path& endpoint_dir) {
  if (::access((endpoint_dir / kAsideFile).c_str(), F_OK) != 0) return {};
  // ALTER SYSTEM may have written a new file just before the agent saw that the server was running.
  const bool is_replaced = ::access((endpoint_dir / kKeptFile).c_str(), F_OK) == 0;
  return rename_kept(endpoint_dir, kAsideFile, is_replaced ? kRefusedFile : kKeptFile);
}

Status refuse_kept(const fs::path& endpoint_dir) { return rename_kept(endpoint_dir, kAsideFile, kRefusedFile); }

}  // namespace helium::compute
