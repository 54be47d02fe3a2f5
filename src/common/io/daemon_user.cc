#include "common/io/daemon_user.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <grp.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "common/base/cluster_identity.h"
#include "common/base/log.h"
#include "common/base/log_file.h"
#include "common/base/root_hooks.h"
#include "common/io/durable_file.h"
#include "common/io/pg_distribution.h"
#include "common/io/root_helper.h"

namespace helium {
namespace {

namespace fs = std::filesystem;

// The daemons' directories are less deep. The limit keeps a compromised daemon from exhausting root's stack.
constexpr int kOwnedTreeDepthMax = 16;

Result<RunAs> find_daemon_user(const char* name, const char* fallback) {
  for (const char* each : {name, fallback}) {
    passwd entry{}, *found = nullptr;
    char buffer[4096];
    ::getpwnam_r(each, &entry, buffer, sizeof(buffer), &found);
    if (found != nullptr && found->pw_uid != 0) return RunAs{found->pw_name, found->pw_uid, found->pw_gid};
  }
  return fail(
      ErrorCode::kInvalid,
      fmt::format("this daemon does not run as root, and neither user '{}' nor user '{}' exists", name, fallback),
      fmt::format("Run 'useradd --system {}'.", name));
}

Status check_is_not_postgres_user(const RunAs& user) {
  const std::optional<RunAs> postgres = choose_postgres_user().value_or(std::nullopt);
  if (!postgres || postgres->uid != user.uid) return {};
  return fail(ErrorCode::kInvalid, fmt::format("user '{}' cannot run both this daemon and PostgreSQL", user.name),
              "Set HELIUM_PG_USER to another user.");
}

// Makes `user` the owner of an open file, or of an open directory and its `entries` (all if there are none). It also
// examines directories that `user` already owns, because root may have copied files into them. It follows no symbolic
// link. A file with several names is skipped if `user` could have created the name, because it may be a file of root.
Status give_tree(const Fd& file, const fs::path& name, const RunAs& user, const std::vector<std::string>& entries = {},
                 bool trusts_links = false, int depth = 0) {
  struct stat status{};
  if (::fstat(file.get(), &status) != 0) return fail_errno(fmt::format("could not open '{}'", name.string()), errno);
  if (S_ISDIR(status.st_mode) && depth < kOwnedTreeDepthMax) {
    const bool is_protected = status.st_uid != user.uid && (status.st_mode & S_IWOTH) == 0;
    std::error_code error;
    for (fs::directory_iterator it(path_of_descriptor(file), error), end; !error && it != end; it.increment(error)) {
      const fs::path entry = it->path().filename();
      if (!entries.empty() && !std::ranges::count(entries, entry.native())) continue;
      const Fd child(::openat(file.get(), entry.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
      // Another daemon may have removed the entry.
      if (child) HELIUM_TRY(give_tree(child, name / entry, user, {}, is_protected, depth + 1));
    }
    if (error && error != std::errc::no_such_file_or_directory)
      return fail_errno(fmt::format("could not list '{}'", name.string()), error.value());
  } else if (!S_ISREG(status.st_mode) || (status.st_nlink != 1 && !trusts_links)) {
    return {};
  } else if (struct stat named{}; status.st_uid != user.uid && !trusts_links) {
    // A second name may have been removed since the file was opened.
    if (::lstat(name.c_str(), &named) != 0 || named.st_ino != status.st_ino || named.st_nlink != 1 ||
        named.st_dev != status.st_dev)
      return {};
  }
  if (status.st_uid == user.uid || ::fchownat(file.get(), "", user.uid, user.gid, AT_EMPTY_PATH) == 0) return {};
  return fail(
      ErrorCode::kIo,
      fail_errno(fmt::format("could not give '{}' to user '{}'", name.string(), user.name), errno).error().message,
      fmt::format("The storage daemons run as '{}'. Use a file system on which that user can own files.", user.name));
}

// Takes an flock() on a directory that root still owns. Root's threads hold a shared lock while they work in it, and
// give_dir() holds an exclusive one, because it would miss a file that root creates in a part that it has passed.
// Returns no descriptor if the directory has another owner or cannot be locked.
Fd lock_dir_of_root(const Fd& dir, int operation) {
  if (struct stat status{}; ::fstat(dir.get(), &status) != 0 || status.st_uid != 0) return {};
  Fd lock(::openat(dir.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock && TEMP_FAILURE_RETRY(::flock(lock.get(), operation)) != 0) return {};
  return lock;
}

Status give_dir(const SharedDirGrant& dir, const RunAs& user) {
  HELIUM_ASSIGN(const Fd opened, open_file(dir.path, O_PATH | O_DIRECTORY));
  const Fd lock = lock_dir_of_root(opened, LOCK_EX);
  return give_tree(opened, dir.path, user, dir.entries);
}

// The owner of a directory can replace everything in it, so it must not contain a path that root trusts.
Status check_shared_dirs_hold_no_grant(const StorageGrants& grants) {
  std::error_code ignored;
  for (const SharedDirGrant& dir : grants.shared_dirs) {
    const std::string prefix = fs::weakly_canonical(dir.path, ignored) / "";
    for (const fs::path& path : grants.readable) {
      if (ignored || !(fs::weakly_canonical(path, ignored) / "").native().starts_with(prefix)) continue;
      return fail(ErrorCode::kInvalid,
                  fmt::format("'{}' is inside '{}', which would belong to the storage daemons", path.string(),
                              dir.path.string()),
                  "Give the object store a directory of its own.");
    }
  }
  return {};
}

// Core dumps and ptrace would reveal the daemon's secrets, and a setuid program could give it root's rights back.
void restrict_process() {
  ::prctl(PR_SET_DUMPABLE, 0);
  ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
}

// Sets the user and the group with which this thread accesses files. The kernel also resets two other attributes.
void set_file_user(uid_t uid, gid_t gid) {
  static const int is_dumpable = ::prctl(PR_GET_DUMPABLE);
  int death_signal = 0;
  ::prctl(PR_GET_PDEATHSIG, &death_signal);
  ::setfsgid(gid);
  ::setfsuid(uid);
  ::prctl(PR_SET_PDEATHSIG, death_signal);
  ::prctl(PR_SET_DUMPABLE, is_dumpable);
}

}  // namespace

Result<RunAs> find_storage_user() { return find_daemon_user("helium-storage", "daemon"); }

bool is_storage_user(uid_t uid) {
  static std::atomic<uid_t> storage_uid = 0;  // 0 until the user has been found.
  if (storage_uid == 0) storage_uid = find_storage_user().value_or(RunAs()).uid;
  return uid != 0 && uid == storage_uid;
}

Result<fs::path> become_storage_user(const fs::path& data_dir, StorageGrants grants) {
  if (::geteuid() != 0) return data_dir;
  HELIUM_ASSIGN(const RunAs user, find_storage_user());
  HELIUM_TRY(check_is_not_postgres_user(user));
  if (const fs::path cluster = own_cluster().dir; !cluster.empty()) {
    // The owner's commands would not trust the storage user, and the owner would lose access to the files.
    if (struct stat state{}; ::stat((cluster / "control.db").c_str(), &state) == 0 && state.st_uid != 0)
      return fail(ErrorCode::kInvalid, fmt::format("the cluster in '{}' belongs to another user", cluster.string()),
                  "Run helium as that user, or give the directory to root with 'chown -R'.");
    grants.readable.insert(grants.readable.end(), {cluster, cluster / "brokers"});
  }
  if (!data_dir.empty()) grants.readable.push_back(data_dir);
  HELIUM_TRY(check_shared_dirs_hold_no_grant(grants));
  if (!data_dir.empty()) {
    HELIUM_TRY(make_dirs(data_dir));
    HELIUM_TRY(give_dir({data_dir}, user));
    if (::chdir(data_dir.c_str()) != 0)
      return fail_errno(fmt::format("could not enter '{}'", data_dir.string()), errno);
    working_dir_in_errors = ::strdup(data_dir.c_str());
    if (const char* log = std::getenv(kLogFileVariable); log != nullptr && fs::path(log).parent_path() == data_dir)
      ::setenv(kLogFileVariable, fs::path(log).filename().c_str(), 1);
  }
  for (const SharedDirGrant& dir : grants.shared_dirs) {
    grants.readable.push_back(dir.path);
    // A daemon must start even if the object store is broken.
    if (std::error_code ignored; !fs::is_directory(dir.path, ignored)) continue;
    if (const Status given = give_dir(dir, user); !given)
      log::warn("the daemon may be unable to use a directory", {{"error", given.error()}});
  }
  // A shared directory may be mounted or created again later.
  HELIUM_TRY(start_root_helper(
      grants.readable,
      [&](const fs::path& path) {
        const auto dir = std::ranges::find(grants.shared_dirs, path, &SharedDirGrant::path);
        struct stat status{};
        if (dir != grants.shared_dirs.end() && ::stat(path.c_str(), &status) == 0 && status.st_uid == 0)
          (void)give_dir(*dir, user);  // If this fails, the daemon reports that it has no permission.
      },
      grants.is_also_readable));
  ::setenv("HELIUM_POSTGRES_DIR", pg_download_dir().c_str(), 1);  // Its default depends on the user.
  if (::setgroups(0, nullptr) != 0 || ::setgid(user.gid) != 0 || ::setuid(user.uid) != 0)
    return fail_errno(fmt::format("could not switch to user '{}'", user.name), errno);
  restrict_process();
  return fs::path(".");
}

Status become_proxy_user() {
  HELIUM_ASSIGN(const std::optional<RunAs> postgres, choose_postgres_user());
  if (postgres) {
    HELIUM_ASSIGN(const RunAs user, find_daemon_user("helium-proxy", "bin"));
    HELIUM_TRY(check_is_not_postgres_user(user));
    if (::setgroups(0, nullptr) != 0 || ::setgid(postgres->gid) != 0 ||
        ::setresuid(user.uid, postgres->uid, user.uid) != 0)
      return fail_errno(fmt::format("could not switch to user '{}'", user.name), errno);
  }
  restrict_process();
  return {};
}

void truncate_log_if_full() {
  struct stat status{};
  if (std::getenv(kLogFileVariable) == nullptr || ::fstat(STDERR_FILENO, &status) != 0) return;
  if (static_cast<uint64_t>(status.st_size) < kLogFiles * kLogFileBytes || ::ftruncate(STDERR_FILENO, 0) != 0) return;
  log::info("truncated the log because it reached its size limit");
}

SharedDir::SharedDir(const fs::path& dir) : path_(dir) {
  const bool is_root = ::geteuid() == 0;
  if (is_root) {
    // An invalid id only returns the current one. It is not root's if the thread has another SharedDir.
    previous_uid_ = static_cast<uid_t>(::setfsuid(static_cast<uid_t>(-1)));
    previous_gid_ = static_cast<gid_t>(::setfsgid(static_cast<gid_t>(-1)));
    set_file_user(0, previous_gid_);
  }
  dir_ = open_granted(dir);
  if (is_root && dir_) lock_ = lock_dir_of_root(dir_, LOCK_SH);
  struct stat status{};
  error_ = !dir_ || ::fstat(dir_.get(), &status) != 0 ? errno : S_ISDIR(status.st_mode) ? 0 : ENOTDIR;
  if (error_ != 0) return;
  if (is_root || has_root_helper()) path_ = path_of_descriptor(dir_);
  if (is_root && status.st_uid != 0) set_file_user(status.st_uid, status.st_gid);
}

SharedDir::~SharedDir() {
  if (lock_) ::flock(lock_.get(), LOCK_UN);  // A child that another thread has just forked shares the descriptor.
  if (::geteuid() == 0) set_file_user(previous_uid_, previous_gid_);
}

}  // namespace helium
