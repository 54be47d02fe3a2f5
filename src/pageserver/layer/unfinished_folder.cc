#include "pageserver/layer/unfinished_folder.h"

#include "common/base/log.h"

namespace helium::layer {
namespace {
constexpr std::string_view kUnfinishedSuffix = ".partial";
}

UnfinishedFolder::UnfinishedFolder(Disk& disk, std::filesystem::path final_path)
    : disk_(disk), final_(std::move(final_path)), partial_(final_.string() + std::string(kUnfinishedSuffix)) {}

UnfinishedFolder::~UnfinishedFolder() {
  if (kept_) return;
  if (published_ && !(disk_.rename(final_, partial_) && disk_.sync_folder(final_.parent_path()))) return;
  (void)clear();
}

Status UnfinishedFolder::publish() {
  // Check first, because rename() would silently replace an empty directory.
  if (disk_.exists(final_)) return fail(ErrorCode::kExists, "directory '" + final_.string() + "' already exists", "Move it away.");
  HELIUM_TRY(disk_.rename(partial_, final_));
  published_ = true;
  return disk_.sync_folder(final_.parent_path());
}

std::string UnfinishedFolder::name_of(const std::string& name) {
  return name.ends_with(kUnfinishedSuffix) ? name.substr(0, name.size() - kUnfinishedSuffix.size()) : "";
}

void UnfinishedFolder::remove(Disk& disk, const std::filesystem::path& folder) {
  log::info("removing a directory left by an unfinished creation or deletion", {{"path", folder.string()}});
  if (const Status removed = disk.remove_tree(folder); !removed) log::warn("could not remove a leftover directory", {{"error", removed.error()}});
}

std::string missing_file(const std::filesystem::path& file) {
  return "'" + file.string() + "' is missing (restore it, or move its directory away; the directory was not modified)";
}

}  // namespace helium::layer
