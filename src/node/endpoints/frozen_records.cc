#include "node/endpoints/frozen_records.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <optional>

#include "common/io/entry_names.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "node/limits/cgroup.h"

namespace helium::node {
namespace {

namespace fs = std::filesystem;

constexpr const char* kFrozenDir = "frozen";
constexpr std::string_view kStopSuffix = "@stop";

// Both files are symbolic links, which appear with their content in one step.
fs::path freezer_link(const state::ClusterDir& cluster, const std::string& name) {
  return cluster.dir() / kFrozenDir / name;
}
fs::path stop_link(const state::ClusterDir& cluster, const std::string& name) {
  return freezer_link(cluster, name) += kStopSuffix;
}

Status create_record_link(const fs::path& target, const fs::path& link) {
  ::mkdir(link.parent_path().c_str(), 0700);
  if (::symlink(target.c_str(), link.c_str()) == 0 || errno == EEXIST) return {};
  return fail_errno("record the state of a frozen endpoint", errno);
}

std::optional<std::chrono::nanoseconds> age_of_link(const fs::path& link) {
  using namespace std::chrono;
  struct stat status{};
  if (::lstat(link.c_str(), &status) != 0) return std::nullopt;
  return system_clock::now().time_since_epoch() - seconds(status.st_mtim.tv_sec) - nanoseconds(status.st_mtim.tv_nsec);
}

bool has_freezer(const state::ClusterDir& cluster, const std::string& name) {
  return ::access(freezer_link(cluster, name).c_str(), F_OK) == 0;
}

bool is_stop_recorded(const state::ClusterDir& cluster, const std::string& name) {
  return age_of_link(stop_link(cluster, name)).has_value();
}

// The tenant controls the content of its directory, so a symbolic link in it is not followed.
Fd open_agent_socket_dir(const state::ClusterDir& cluster, const std::string& name) {
  const fs::path dir = cluster.endpoints_dir() / name / wire::kSocketDir;
  return Fd(::open(dir.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

}  // namespace

bool is_frozen(const state::ClusterDir& cluster, const std::string& name) {
  return has_freezer(cluster, name) && !is_stop_recorded(cluster, name);
}

bool requests_freeze(const state::ClusterDir& cluster, const std::string& name) {
  const Fd dir = open_agent_socket_dir(cluster, name);
  struct stat status{};
  return dir && ::fstatat(dir.get(), wire::kPausedAgentSocket, &status, AT_SYMLINK_NOFOLLOW) == 0;
}

bool is_paused(const state::ClusterDir& cluster, const std::string& name) {
  return (has_freezer(cluster, name) ||
          (requests_freeze(cluster, name) && process::running_pid(cluster.endpoint_files(name).pid_file))) &&
         !is_stop_recorded(cluster, name);
}

std::set<std::string> frozen_names(const state::ClusterDir& cluster) {
  std::set<std::string> names = entry_names(cluster.dir() / kFrozenDir);
  std::erase_if(names, [](const std::string& name) { return name.ends_with(kStopSuffix); });
  return names;
}

std::vector<FrozenRecord> list_frozen(const state::ClusterDir& cluster) {
  std::vector<FrozenRecord> records;
  for (const std::string& file : entry_names(cluster.dir() / kFrozenDir)) {
    const std::string name = file.substr(0, file.find(kStopSuffix));
    if (!has_freezer(cluster, name)) {
      if (!process::running_pid(cluster.endpoint_files(name).pid_file)) ::unlink(freezer_link(cluster, file).c_str());
    } else if (const auto age = age_of_link(freezer_link(cluster, name)); age && name == file) {
      const auto stop_age = age_of_link(stop_link(cluster, name));
      records.push_back({name, stop_age.has_value(), stop_age.value_or(*age)});
    }
  }
  std::ranges::sort(records, {}, &FrozenRecord::age);
  return records;
}

Result<state::WorkLock> lock_freezer(const state::ClusterDir& cluster, const std::string& name, Timeout timeout) {
  return state::WorkLock::acquire(cluster, "the freezer of endpoint " + name, timeout);
}

Status record_frozen(const state::ClusterDir& cluster, const std::string& name, const fs::path& freezer_file) {
  return create_record_link(freezer_file, freezer_link(cluster, name));
}

Status freeze_processes(const state::ClusterDir& cluster, const std::string& name) {
  std::error_code ignored;
  const fs::path file = fs::read_symlink(freezer_link(cluster, name), ignored);
  HELIUM_TRY(limits::Cgroup::set_frozen(file, true));
  // signal_agent() takes no lock. It changes the record before it thaws, so one of the two thaws follows the freeze.
  return is_frozen(cluster, name) ? Status() : limits::Cgroup::set_frozen(file, false);
}

void thaw_processes(const state::ClusterDir& cluster, const std::string& name) {
  (void)limits::Cgroup::set_frozen(freezer_link(cluster, name), false);  // It fails if there is no record or no cgroup.
}

void remove_frozen_record(const state::ClusterDir& cluster, const std::string& name) {
  thaw_processes(cluster, name);
  ::unlink(freezer_link(cluster, name).c_str());
}

void forget_earlier_pause(const state::ClusterDir& cluster, const std::string& name) {
  if (const Fd dir = open_agent_socket_dir(cluster, name)) ::unlinkat(dir.get(), wire::kPausedAgentSocket, 0);
  remove_frozen_record(cluster, name);
  ::unlink(stop_link(cluster, name).c_str());
}

bool signal_agent(const state::ClusterDir& cluster, const std::string& name, int signal) {
  const fs::path pid_file = cluster.endpoint_files(name).pid_file;
  // An agent that pauses after this check has a second to handle the signal before it is frozen.
  if (has_freezer(cluster, name) || requests_freeze(cluster, name)) {
    if (!create_record_link(name, stop_link(cluster, name))) remove_frozen_record(cluster, name);  // The disk is full.
    thaw_processes(cluster, name);
  }
  return process::signal_daemon(pid_file, signal);
}

}  // namespace helium::node
