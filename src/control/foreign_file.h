// Reads in an endpoint's folder. That is PostgreSQL's user's, who might put a link, a pipe or a terabyte there.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>

#include <ctime>

#include "io/untrusted_file.h"

namespace helium::control {

// Its last bytes; none if it is no regular file that can be read, or was not written since that time.
inline std::string read_foreign_file(const std::filesystem::path& path, size_t most_bytes, std::time_t written_since = 0) {
  const Result<Fd> file = open_untrusted_file(path, O_RDONLY);
  struct stat status {};
  if (!file || ::fstat(file->get(), &status) != 0 || status.st_mtime < written_since) return "";
  return read_file_tail(*file, most_bytes);
}

}  // namespace helium::control
