#include "compute/vfs/preload/resolved_path.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/read_only.h"
#include "compute/vfs/shared/tablespace_files.h"

namespace helium::vfs {

ResolvedPath::ResolvedPath(const char* given) : name(given) {
  if (!g_process.active() || given == nullptr) return;
  check_fence();
  if (is_hidden(given)) name = "";
  path = classify_path(given);
  absolute_ = *given == '/' && path.kind == PathKind::kPlain;
  if (absolute_ && rewrite_tablespace_location()) {
    absolute_ = false;
    name = buffer_;
    path = map_path(buffer_);
  }
}

bool ResolvedPath::rewrite_tablespace_location() {
  for (const char* at = strstr(name, "/PG_"); at != nullptr; at = strstr(at + 1, "/PG_")) {
    const int saved_errno = errno;
    const uint32_t oid = find_tablespace_by_location(g_process.cache_fd, name, static_cast<size_t>(at - name));
    errno = saved_errno;
    if (oid == 0) continue;
    const int size = snprintf(buffer_, sizeof buffer_, "pg_tblspc/%u%s", oid, at);
    return size > 0 && static_cast<size_t>(size) < sizeof buffer_;
  }
  return false;
}

const char* ResolvedPath::new_version_dir() const { return absolute_ ? version_dir_of(name) : nullptr; }

}  // namespace helium::vfs
