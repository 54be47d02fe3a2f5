// File helpers, including crash-safe replacement of small files. write_durable() writes a new file, syncs it, renames
// it into place, and syncs the directory.
//
// Once write_durable() has returned, the new content survives any crash. An earlier crash leaves either the old or the
// new content. A failed fsync aborts the process, because the state of the page cache is then unknown. A full disk is
// an ordinary error (kNoSpace) and leaves the old file intact. The functions may be called concurrently for different
// paths.

#pragma once

#include <filesystem>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium {

Status write_durable(const std::filesystem::path& path, ByteView content);
// Returns the whole content of a file, or kNotFound if it does not exist.
Result<Bytes> read_file(const std::filesystem::path& path);
Result<std::string> read_text_file(const std::filesystem::path& path);

// Works like open(2), but adds O_CLOEXEC and retries after EINTR.
Result<Fd> open_file(const std::filesystem::path& path, int flags, int mode = 0644);
// Reads exactly bytes.size() bytes at `offset`. Returns kTruncated if the file ends earlier.
Status pread_exact(const Fd& file, MutableByteView bytes, uint64_t offset);
Status pwrite_all(const Fd& file, ByteView bytes, uint64_t offset);
// These functions sync a file and abort the process if that fails.
void fdatasync_or_die(const Fd& file, std::string_view what);
void fsync_or_die(const Fd& file, std::string_view what);
// Makes the entries of a directory durable.
Status sync_dir(const std::filesystem::path& dir);
// Durably creates a directory and its parents. Succeeds if they already exist.
Status make_dirs(const std::filesystem::path& dir);

}  // namespace helium
