// Reads files in an endpoint's directory safely. PostgreSQL's user owns that directory, and could put a symlink, a pipe
// or a huge file there.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>

#include <ctime>

#include "common/io/untrusted_file.h"

namespace helium {

// Returns at most the last `max_bytes` of the file. Returns an empty string if it is not a readable regular file, or
// was last written before `written_since`.
inline std::string read_endpoint_file(const std::filesystem::path& path, size_t max_bytes,
                                      std::time_t written_since = 0) {
  const Result<Fd> file = open_untrusted_file(path, O_RDONLY);
  struct stat status{};
  if (!file || ::fstat(file->get(), &status) != 0 || status.st_mtime < written_since) return "";
  return read_file_tail(*file, max_bytes);
}

}  // namespace helium
