#include "pageserver/layer/partial_dir.h"

#include "common/base/log.h"

namespace helium::layer {
namespace {
constexpr std::string_view kPartialSuffix = ".partial";
}

PartialDir::PartialDir(Disk& disk, std::filesystem::path final_path)
    : disk_(disk),
      final_path_(std::move(final_path)),
      partial_path_(final_path_.string() + std::string(kPartialSuffix)) {}

PartialDir::~PartialDir() {
  if (keep_) return;
  if (published_ && !(disk_.rename(final_path_, partial_path_) && disk_.sync_dir(final_path_.parent_path()))) return;
  (void)clear();
}

Status PartialDir::publish() {
  // Check first, because rename() would silently replace an empty directory.
  if (disk_.exists(final_path_))
    return fail(ErrorCode::kExists, "directory '" + final_path_.string() + "' already exists", "Move it away.");
  HELIUM_TRY(disk_.rename(partial_path_, final_path_));
  published_ = true;
  return disk_.sync_dir(final_path_.parent_path());
}

std::string PartialDir::final_name_of(const std::string& name) {
  return name.ends_with(kPartialSuffix) ? name.substr(0, name.size() - kPartialSuffix.size()) : "";
}

void PartialDir::remove(Disk& disk, const std::filesystem::path& dir) {
  log::info("removing a directory left by an unfinished creation or deletion", {{"path", dir.string()}});
  if (const Status removed = disk.remove_tree(dir); !removed)
    log::warn("could not remove a leftover directory", {{"error", removed.error()}});
}

std::string missing_file_message(const std::filesystem::path& file) {
  const std::string advice = "restore it, or move its directory away; the directory was not modified";
  return Error{ErrorCode::kCorrupt, "'" + file.string() + "' is missing (" + advice + ")"}.description();
}

}  // namespace helium::layer
