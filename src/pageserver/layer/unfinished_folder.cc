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
  if (disk_.exists(final_)) return fail(ErrorCode::kExists, "'" + final_.string() + "' is there already: move it away");
  HELIUM_TRY(disk_.rename(partial_, final_));
  published_ = true;
  return disk_.sync_folder(final_.parent_path());
}

std::string UnfinishedFolder::name_of(const std::string& name) {
  return name.ends_with(kUnfinishedSuffix) ? name.substr(0, name.size() - kUnfinishedSuffix.size()) : "";
}

void UnfinishedFolder::remove(Disk& disk, const std::filesystem::path& folder) {
  log::info("removing what a creation or removal did not finish", {{"path", folder.string()}});
  if (const Status removed = disk.remove_tree(folder); !removed) log::warn("cannot remove it", {{"error", removed.error()}});
}

std::string missing_file(const std::filesystem::path& file) {
  return "'" + file.string() + "' is missing: put it back, or move its folder away; nothing in there was touched";
}

}  // namespace helium::layer
