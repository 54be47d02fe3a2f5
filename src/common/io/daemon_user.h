// The operating system users of the storage daemons and the proxy, in a cluster that root starts.
//
// The storage user is the first of "helium-storage" and "daemon" that exists. It runs the pageservers, the safekeepers
// and the broker, and owns their files. The proxy's user is the first of "helium-proxy" and "bin". The Debian package
// creates the first ones, and the Linux Standard Base requires the others. Neither may be PostgreSQL's user
// (privileges.h), because a tenant without a sandbox may be able to run programs as that user.
//
// In a process that an ordinary user has started, these functions change no user and no owner. Errors are kInvalid or
// kIo, with a message for the operator. See docs/decisions/0078-daemons-without-root.md.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/io/fd.h"
#include "common/io/privileges.h"

namespace helium {

// Both functions are thread safe.
Result<RunAs> find_storage_user();
bool is_storage_user(uid_t uid);

// A directory in which both the storage daemons and programs of root write.
struct SharedDirGrant {
  std::filesystem::path path;
  // If it is not empty, only these entries get a new owner, because the directory may hold files of the operator.
  std::vector<std::string> entries{};
};

// What a storage daemon uses besides its data directory. All paths are absolute.
struct StorageGrants {
  std::vector<SharedDirGrant> shared_dirs;      // For SharedDir.
  std::vector<std::filesystem::path> readable;  // For open_granted() in root_helper.h.
  // Decides about other paths when the daemon requests them. It runs in the root helper.
  bool (*is_also_readable)(const std::filesystem::path&) = nullptr;
};

// Gives `data_dir` and the shared directories to the storage user, starts the root helper, and irreversibly switches to
// that user. Call it after set_own_cluster(), and before any other thread exists or anything is logged. Returns the
// path by which the daemon reaches `data_dir` from now on, which is "." if the user was switched. `data_dir` must be
// absolute, or empty for a daemon that has none.
Result<std::filesystem::path> become_storage_user(const std::filesystem::path& data_dir, StorageGrants grants);

// Irreversibly makes the proxy's user the real and the saved user of all threads, so that PostgreSQL's user can
// neither signal nor trace the process. PostgreSQL's user becomes the effective one, because it owns the endpoints'
// sockets.
Status become_proxy_user();

// Empties this process's log if it is too large. It is for a daemon that may not rotate its log, because the file is in
// a directory of root.
void truncate_log_if_full();

// While a SharedDir exists, the calling thread can use a directory of StorageGrants::shared_dirs through path().
//
// A thread of root then accesses all files as the directory's owner. The daemons can therefore read what it creates,
// and a link that they have planted leads only where they could go themselves. If root owns the directory, as it does a
// copy that it has made, a starting daemon and the object wait for each other, so the thread must not wait for a daemon
// meanwhile. The thread that creates the object must also destroy it.
class SharedDir {
 public:
  explicit SharedDir(const std::filesystem::path& dir);
  ~SharedDir();
  SharedDir(const SharedDir&) = delete;
  SharedDir& operator=(const SharedDir&) = delete;

  int error() const { return error_; }  // The errno if the directory could not be opened, otherwise 0.
  const Fd& descriptor() const { return dir_; }
  const std::filesystem::path& path() const { return path_; }

 private:
  Fd dir_;
  Fd lock_;
  int error_ = 0;
  std::filesystem::path path_;
  uid_t previous_uid_ = 0;
  gid_t previous_gid_ = 0;
};

}  // namespace helium
