// Cgroup names one control group of the kernel. Each controller is used where it is mounted, so a group has one
// directory with cgroup v2, and several with v1.
//
// The objects are plain values, and any thread may use them. Errors name the file that could not be read or written.
// Source: Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/ of Linux 6.1.

#pragma once

#include <array>
#include <filesystem>
#include <set>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/io/fd.h"
#include "node/limits/sizing.h"

namespace helium::limits {

class Cgroup {
 public:
  // Returns the highest group that this process can see. Returns kNotFound if a controller is not mounted.
  static Result<Cgroup> root();
  // Returns the group at a path below this one. It need not exist.
  Cgroup child(const std::filesystem::path& path) const;

  // Checks that this process may create groups below this one, or below its nearest ancestor that exists.
  Status check_writable() const;
  // Creates the group and its missing ancestors, and enables the controllers for it. The group may already exist.
  Status create() const;
  // Removes the group. Returns false if it still has processes or children.
  bool remove() const;
  std::set<std::string> child_names() const;
  bool has_processes() const;

  // Returns the machine's cores and memory, reduced to the limits of this group and its ancestors.
  Capacity available() const;
  // The group gets no swap space, so `limit_bytes` is all that it can allocate.
  Status set_memory(uint64_t guaranteed_bytes, uint64_t limit_bytes) const;
  // Sets the memory limit even if the group holds more. Processes of the group are killed in that case, which can block
  // for a few seconds.
  Status force_memory_limit(uint64_t bytes) const;
  Status set_limits(const GroupLimits& limits) const;
  Result<GroupUsage> usage() const;
  // Returns the file that contains the memory limit in bytes.
  std::filesystem::path memory_limit_file() const;

  // Changes only the memory that the kernel does not reclaim for other groups. It has no effect with v1.
  Status protect_memory(uint64_t bytes) const;

  // Returns the file for set_frozen(), or an empty path if this machine has no usable freezer.
  std::filesystem::path freezer_file() const;
  // Freezes or thaws all processes of a group. `file` may be a symbolic link. The kernel completes a freeze in the
  // background. With v1, even SIGKILL has no effect until the thaw.
  static Status set_frozen(const std::filesystem::path& file, bool is_frozen);

  // Opens the files for join().
  Result<std::vector<Fd>> open_for_join() const;
  // Moves the calling process, which must have only one thread, into the group. Returns false with errno set if that
  // fails. It is async-signal-safe.
  static bool join(const std::vector<Fd>& files);

 private:
  enum Controller { kCpu, kCpuAccounting, kMemory, kPids, kControllerCount };
  struct Mount {
    std::filesystem::path dir;
    bool is_v2 = false;
  };

  bool is_v2(Controller controller) const { return mounts_[controller].is_v2; }
  std::filesystem::path file(Controller controller, const char* v2_name, const char* v1_name) const;
  std::set<std::filesystem::path> dirs() const;

  std::array<Mount, kControllerCount> mounts_;
  std::filesystem::path v1_freezer_;  // The mount of the v1 freezer, or empty. With v2, each group has a freezer.
  std::filesystem::path path_;        // Relative to the mounts.
};

}  // namespace helium::limits
