// Lets a daemon that has given up root examine and name directories that it can no longer reach by their paths. The
// daemon sets the pointers before any other thread exists (common/io/daemon_user.h). Otherwise they are null.

#pragma once

#include <sys/stat.h>

#include <string>

namespace helium {

// Works like stat(2).
inline int (*stat_as_root)(const char* path, struct stat* status) = nullptr;
// Returns true if `dir` holds a copy of this process's cluster.
inline bool (*is_cluster_copy_as_root)(const std::string& dir) = nullptr;
// The absolute path of the working directory. Errors show it in place of the "." that begins a quoted path, so that the
// operator can find the file.
inline const char* working_dir_in_errors = nullptr;

}  // namespace helium
