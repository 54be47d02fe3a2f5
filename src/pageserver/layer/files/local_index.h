// Reads and writes a timeline's index on the local disk: <dir>/index and the edit files next to it.
//
// Errors: those of the disk. Only one thread at a time may use a directory.

#pragma once

#include "common/io/disk.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {

// Reads and decodes the index. If `files` is given, it receives the intact edit files. Errors: kNotFound, and those of
// decode_timeline_index().
Result<TimelineIndex> read_index(Disk& disk, const std::filesystem::path& dir, IndexFiles* files = nullptr);
// Durably writes the edit files and then replaces the index. The previous index must not need any of these files.
Status write_index(Disk& disk, const std::filesystem::path& dir, const IndexFiles& files);
// Removes the edit files that `is_listed` rejects, by name. The index must be durable.
Status remove_edit_files(Disk& disk, const std::filesystem::path& dir,
                         const std::function<bool(const std::string&)>& is_listed);

}  // namespace helium::layer
