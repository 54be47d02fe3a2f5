// Implements `pageserver --check-backup`, which restores, scrubs and drills run (docs/internals/wal-backup.md).

#pragma once

#include <string>
#include "common/base/result.h"
#include "common/object_store/location.h"

namespace helium::pageserver {

struct CheckArguments {
  std::string tenant;
  std::string depth = "sizes";  // A CheckDepth: "sizes", "content" or "history".
  uint64_t mb_per_second = 0;   // 0 means no limit.
  std::string copy_dir;         // If set, each object that is read is saved in a store in this directory.
  bool drops_root = false;      // It requires that the storage user can read the store.
};

// Prints the result as JSON, and returns the exit status. Returns kNoSpace if the copy would leave less than
// `reserve_bytes` free. Call it before any thread is started.
Result<int> run_backup_check(const CheckArguments& arguments, StoreLocation location, uint64_t reserve_bytes);

// Implements `pageserver --fsck` for all shards of a tenant. It prints the problems, and returns the exit status.
Result<int> run_fsck(const std::string& tenant_id, const StoreLocation& location);

}  // namespace helium::pageserver
