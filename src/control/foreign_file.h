// Reads in an endpoint's folder. That is PostgreSQL's user's, who might put a link, a pipe or a terabyte there.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>

#include "io/durable_file.h"

namespace helium::control {

// Its last bytes; none if it is no regular file that can be read, or was not written since that time.
inline std::string read_foreign_file(const std::filesystem::path& path, size_t most_bytes, std::time_t written_since = 0) {
  const Result<Fd> file = open_file(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  struct stat status {};
  if (!file || ::fstat(file->get(), &status) != 0 || !S_ISREG(status.st_mode) || status.st_mtime < written_since) return "";
  std::string text(std::min<uint64_t>(status.st_size, most_bytes), '\0');
  text.resize(std::max<ssize_t>(0, ::pread(file->get(), text.data(), text.size(), status.st_size - text.size())));
  return text;
}

}  // namespace helium::control
