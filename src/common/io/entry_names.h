// Lists a directory whose absence is no error.

#pragma once

#include <filesystem>
#include <set>
#include <string>

namespace helium {

// Returns the names in the directory, as far as it can be read. It blocks, and any thread may call it.
inline std::set<std::string> entry_names(const std::filesystem::path& dir) {
  std::set<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator it(dir, error), end; !error && it != end; it.increment(error))
    names.insert(it->path().filename());
  return names;
}

}  // namespace helium
