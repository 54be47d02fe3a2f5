// Opens files in a directory that a less privileged user can write to, such as an endpoint's directory.
//
// That user can replace any file with a symbolic link, a hard link, a FIFO or a sparse file of any size, at any moment.
// These functions accept regular files only, never block in open(), and never follow a link in the last component of
// the path. As root they also refuse a file with more than one hard link. The caller must trust the directories in the
// path. The functions are thread safe.

#pragma once

#include <filesystem>
#include <string>

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium {

// Works like open(2), but applies O_TRUNC only after the checks. Returns -1 with errno: ELOOP for a symbolic link,
// EMLINK for a hard link, ENXIO for anything else that is not a regular file. Safe between fork and exec.
int open_untrusted(int directory, const char* path, int flags, int mode);

// Like open_untrusted(), but adds O_CLOEXEC and returns kNotFound, kNoSpace or kIo with a message.
Result<Fd> open_untrusted_file(const std::filesystem::path& path, int flags, int mode = 0644);

// Returns the whole content. Fails like open_untrusted_file(), or with kInvalid if the file exceeds `bytes_max` bytes.
Result<std::string> read_untrusted_file(const std::filesystem::path& path, size_t bytes_max);
Result<std::string> read_untrusted_file(const Fd& file, size_t bytes_max);

// Returns at most the last `bytes_max` bytes of an open file, and none before offset `from`. Returns an empty string on
// error.
std::string read_file_tail(const Fd& file, size_t bytes_max, uint64_t from = 0);

}  // namespace helium
