#include "pageserver/layer/files/local_index.h"

namespace helium::layer {

Result<TimelineIndex> read_index(Disk& disk, const std::filesystem::path& dir, IndexFiles* files) {
  const auto read_files = [&](std::span<const EditFile> listed) -> Result<std::vector<Bytes>> {
    std::vector<Bytes> contents;
    for (const EditFile& file : listed) {
      Result<Bytes> content = disk.read_all(dir / file.name());
      if (!content && content.error().code != ErrorCode::kNotFound) return fail(content.error());
      contents.push_back(std::move(content).value_or(Bytes()));
      if (files != nullptr && file.matches(contents.back())) files->edit_files[file.name()] = contents.back();
    }
    return contents;
  };
  HELIUM_ASSIGN(const Bytes bytes, disk.read_all(dir / "index"));
  Result<TimelineIndex> index = decode_timeline_index(bytes, read_files);
  if (!index) return fail(std::move(index).error().context("read '" + (dir / "index").string() + "'"));
  return index;
}

Status write_index(Disk& disk, const std::filesystem::path& dir, const IndexFiles& files) {
  for (const auto& [name, content] : files.edit_files) HELIUM_TRY(disk.replace_file(dir / name, content));
  const Status written = disk.replace_file(dir / "index", files.index);
  if (!written && written.error().code == ErrorCode::kNoSpace) {  // The previous index is still in place.
    for (const auto& [name, content] : files.edit_files) (void)disk.remove_file(dir / name);
  }
  return written;
}

Status remove_edit_files(Disk& disk, const std::filesystem::path& dir,
                         const std::function<bool(const std::string&)>& is_listed) {
  HELIUM_ASSIGN(const std::vector<Disk::Entry> entries, disk.list_dir(dir));
  for (const Disk::Entry& entry : entries) {
    if (entry.name.starts_with(EditFile::kNamePrefix) && !is_listed(entry.name))
      HELIUM_TRY(disk.remove_file(dir / entry.name));
  }
  return {};
}

}  // namespace helium::layer
