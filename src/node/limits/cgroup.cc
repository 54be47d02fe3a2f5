#include "node/limits/cgroup.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cmath>
#include <csignal>
#include <fstream>
#include <map>
#include <sstream>

#include "common/io/durable_file.h"

namespace helium::limits {
namespace {

namespace fs = std::filesystem;

// The names of the controllers, in the order of Cgroup::Controller.
constexpr const char* kV1Names[] = {"cpu", "cpuacct", "memory", "pids"};
constexpr const char* kV2Names[] = {"cpu", "cpu", "memory", "pids"};
constexpr double kCpuPeriodMicroseconds = 100'000;  // The kernel's default.
// The default weight of a group, and the highest one.
constexpr double kV2Weight = 100, kV2WeightMax = 10'000, kV1Weight = 1024, kV1WeightMax = 262'144;

Status write_value(const fs::path& path, const std::string& value) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_WRONLY));
  if (::write(file.get(), value.data(), value.size()) >= 0) return {};
  const int error = errno;
  return fail_errno(fmt::format("could not write '{}' to '{}'", value, path.string()), error);
}

// Returns the first number of a file. Returns 0 if the file is missing, or says that there is no limit.
uint64_t read_number(const fs::path& path) {
  int64_t number = 0;
  std::ifstream(path) >> number;
  return static_cast<uint64_t>(std::max<int64_t>(number, 0));
}

// Reads a file whose lines have a name and a number.
Result<std::map<std::string, uint64_t>> read_counters(const fs::path& path) {
  HELIUM_ASSIGN(const std::string text, read_text_file(path));
  std::istringstream lines(text);
  std::map<std::string, uint64_t> counters;
  for (std::string name; lines >> name;) lines >> counters[name];
  return counters;
}

// Returns true if a list that is separated by commas or white space contains the word.
bool has_word(std::string list, std::string_view word) {
  std::ranges::replace_if(list, [](char c) { return c == ',' || c == '\n'; }, ' ');
  return fmt::format(" {} ", list).contains(fmt::format(" {} ", word));
}

Status enable_for_children(const fs::path& dir, const char* controller) {
  const fs::path file = dir / "cgroup.subtree_control";
  HELIUM_ASSIGN(const std::string enabled, read_text_file(file));
  return has_word(enabled, controller) ? Status() : write_value(file, fmt::format("+{}", controller));
}

}  // namespace

Result<Cgroup> Cgroup::root() {
  Cgroup group;
  std::ifstream mounts("/proc/self/mounts");
  for (std::string line; std::getline(mounts, line);) {
    std::string device, dir, type, options;
    std::istringstream(line) >> device >> dir >> type >> options;
    const bool is_v2 = type == "cgroup2";
    // A later mount may hide the directory.
    if ((!is_v2 && type != "cgroup") || ::access((dir + "/cgroup.procs").c_str(), F_OK) != 0) continue;
    const std::string controllers = is_v2 ? read_text_file(dir + "/cgroup.controllers").value_or("") : options;
    if (!is_v2 && has_word(controllers, "freezer") && ::access(dir.c_str(), W_OK) == 0) group.v1_freezer_ = dir;
    for (size_t i = 0; i < kControllerCount; ++i) {
      if (group.mounts_[i].dir.empty() && has_word(controllers, is_v2 ? kV2Names[i] : kV1Names[i]))
        group.mounts_[i] = {dir, is_v2};
    }
  }
  for (size_t i = 0; i < kControllerCount; ++i) {
    if (group.mounts_[i].dir.empty())
      return fail(ErrorCode::kNotFound, fmt::format("the cgroup controller '{}' is not mounted", kV1Names[i]));
  }
  return group;
}

Cgroup Cgroup::child(const fs::path& path) const {
  Cgroup group = *this;
  for (const fs::path& name : path.relative_path()) {
    if (!name.empty()) group.path_ /= name;
  }
  return group;
}

fs::path Cgroup::file(Controller controller, const char* v2_name, const char* v1_name) const {
  return mounts_[controller].dir / path_ / (is_v2(controller) ? v2_name : v1_name);
}

std::set<fs::path> Cgroup::dirs() const {
  std::set<fs::path> result;
  for (const Mount& mount : mounts_) result.insert(mount.dir / path_);
  if (!v1_freezer_.empty()) result.insert(v1_freezer_ / path_);
  return result;
}

Status Cgroup::check_writable() const {
  for (fs::path dir : dirs()) {
    while (::access(dir.c_str(), W_OK) != 0) {
      if (const int error = errno; error != ENOENT)
        return fail_errno(fmt::format("cannot write to '{}'", dir.string()), error);
      dir = dir.parent_path();
    }
  }
  return {};
}

Status Cgroup::create() const {
  // The memory controller is first. With v2, it fails for a parent that has processes, whereas the others would succeed
  // and change that parent's type.
  for (const Controller controller : {kMemory, kCpu, kCpuAccounting, kPids}) {
    fs::path dir = mounts_[controller].dir;
    for (const fs::path& name : path_) {
      if (is_v2(controller)) HELIUM_TRY(enable_for_children(dir, kV2Names[controller]));
      dir /= name;
      if (::mkdir(dir.c_str(), 0755) == 0)
        ::chmod(dir.c_str(), 0755);  // The agent reads its limits as another user, so the umask must not apply.
      else if (const int error = errno; error != EEXIST)
        return fail_errno(fmt::format("could not create cgroup '{}'", dir.string()), error);
    }
  }
  std::error_code error;
  if (!v1_freezer_.empty()) fs::create_directories(v1_freezer_ / path_, error);
  return error ? fail_errno("could not create the cgroup of the freezer", error.value()) : Status();
}

bool Cgroup::remove() const {
  return std::ranges::all_of(dirs(), [](const fs::path& dir) { return ::rmdir(dir.c_str()) == 0 || errno == ENOENT; });
}

std::set<std::string> Cgroup::child_names() const {
  std::set<std::string> names;
  for (const fs::path& dir : dirs()) {
    std::error_code error, ignored;
    for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
      if (it->is_directory(ignored)) names.insert(it->path().filename().string());
    }
  }
  return names;
}

bool Cgroup::has_processes() const {
  return !read_text_file(file(kMemory, "cgroup.procs", "cgroup.procs")).value_or("").empty();
}

Capacity Cgroup::available() const {
  Capacity result{static_cast<double>(::sysconf(_SC_NPROCESSORS_ONLN)),
                  static_cast<uint64_t>(::sysconf(_SC_PHYS_PAGES)) * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE))};
  for (Cgroup group = *this;; group.path_ = group.path_.parent_path()) {
    if (const uint64_t bytes = read_number(group.memory_limit_file()))
      result.memory_bytes = std::min(result.memory_bytes, bytes);
    double quota = 0, period = 0;
    std::ifstream(group.file(kCpu, "cpu.max", "cpu.cfs_quota_us")) >> quota >> period;
    if (!is_v2(kCpu)) std::ifstream(group.file(kCpu, "", "cpu.cfs_period_us")) >> period;
    if (quota > 0 && period > 0) result.cores = std::min(result.cores, quota / period);
    if (group.path_.empty()) return result;
  }
}

fs::path Cgroup::memory_limit_file() const { return file(kMemory, "memory.max", "memory.limit_in_bytes"); }

Status Cgroup::set_memory(uint64_t guaranteed_bytes, uint64_t limit_bytes) const {
  // A kernel without support for swap lacks the file.
  if (const fs::path swap = file(kMemory, "memory.swap.max", "memory.swappiness"); ::access(swap.c_str(), F_OK) == 0)
    HELIUM_TRY(write_value(swap, "0"));
  HELIUM_TRY(protect_memory(guaranteed_bytes));
  return write_value(memory_limit_file(), std::to_string(limit_bytes));
}

// With v2, the kernel kills processes until the group fits. With v1, it refuses the limit instead.
Status Cgroup::force_memory_limit(uint64_t bytes) const {
  constexpr int kAttemptsBeforeKill = 10, kAttemptsMax = 250;  // Dirty pages can delay the first attempts.
  HELIUM_ASSIGN(const Fd limit, open_file(memory_limit_file(), O_WRONLY));
  const std::string value = std::to_string(bytes);
  for (int attempt = 1; ::write(limit.get(), value.data(), value.size()) < 0; ++attempt) {
    if (const int error = errno; (error != EBUSY && error != EINTR) || attempt == kAttemptsMax)
      return fail_errno(fmt::format("could not write to '{}'", memory_limit_file().string()), error);
    if (attempt >= kAttemptsBeforeKill) {
      std::ifstream processes(file(kMemory, "cgroup.procs", "cgroup.procs"));
      for (pid_t pid = 0; processes >> pid;) {
        if (pid > 0) ::kill(pid, SIGKILL);
      }
      (void)set_frozen(freezer_file(), false);  // The machine may lack a freezer.
    }
    ::usleep(20'000);
  }
  return {};
}

Status Cgroup::protect_memory(uint64_t bytes) const {
  return is_v2(kMemory) ? write_value(file(kMemory, "memory.low", ""), std::to_string(bytes)) : Status();
}

fs::path Cgroup::freezer_file() const {
  if (is_v2(kMemory)) return file(kMemory, "cgroup.freeze", "");
  return v1_freezer_.empty() ? fs::path() : v1_freezer_ / path_ / "freezer.state";
}

Status Cgroup::set_frozen(const fs::path& file, bool is_frozen) {
  struct statfs system{};
  if (::statfs(file.c_str(), &system) != 0) return fail_errno("could not find the freezer of a cgroup", errno);
  if (system.f_type == CGROUP2_SUPER_MAGIC) return write_value(file, is_frozen ? "1" : "0");
  if (system.f_type == CGROUP_SUPER_MAGIC) return write_value(file, is_frozen ? "FROZEN" : "THAWED");
  return fail(ErrorCode::kInvalid, fmt::format("'{}' does not belong to a cgroup", file.string()));
}

Status Cgroup::set_limits(const GroupLimits& limits) const {
  const long weight = std::lround(is_v2(kCpu) ? std::min(limits.cpu_weight * kV2Weight, kV2WeightMax)
                                              : std::min(limits.cpu_weight * kV1Weight, kV1WeightMax));
  HELIUM_TRY(write_value(file(kCpu, "cpu.weight", "cpu.shares"), std::to_string(weight)));
  // Writing a quota refills it, so an unchanged one is not written.
  const fs::path quota_file = file(kCpu, "cpu.max", "cpu.cfs_quota_us");
  const auto quota = static_cast<uint64_t>(limits.cores.value_or(0) * kCpuPeriodMicroseconds);
  const char* const unlimited = is_v2(kCpu) ? "max" : "-1";
  if (quota != read_number(quota_file))
    HELIUM_TRY(write_value(quota_file, quota != 0 ? std::to_string(quota) : unlimited));
  HELIUM_TRY(write_value(file(kPids, "pids.max", "pids.max"), std::to_string(limits.tasks)));
  return set_memory(limits.guaranteed_bytes, limits.limit_bytes);
}

Result<GroupUsage> Cgroup::usage() const {
  GroupUsage usage{.limit_bytes = read_number(memory_limit_file())};
  if (is_v2(kMemory)) {
    usage.guaranteed_bytes = read_number(file(kMemory, "memory.low", ""));
  } else {
    // Some kernels ignore the soft limit of v1 and do not store it. The weight is the same guarantee in units.
    const auto weight = static_cast<double>(read_number(file(kCpu, "cpu.weight", "cpu.shares")));
    usage.guaranteed_bytes = wire::memory_of_units(weight / (is_v2(kCpu) ? kV2Weight : kV1Weight));
  }
  const fs::path cpu_file = file(kCpuAccounting, "cpu.stat", "cpuacct.usage");
  if (is_v2(kCpuAccounting)) {
    HELIUM_ASSIGN(auto cpu, read_counters(cpu_file));
    usage.cpu_seconds = static_cast<double>(cpu["usage_usec"]) / 1e6;
  } else {
    usage.cpu_seconds = static_cast<double>(read_number(cpu_file)) / 1e9;
  }
  // These reads are last, so that a group which has just been removed gives an error instead of zeros.
  HELIUM_ASSIGN(auto memory, read_counters(file(kMemory, "memory.stat", "memory.stat")));
  HELIUM_ASSIGN(auto events, read_counters(file(kMemory, "memory.events", "memory.oom_control")));
  usage.used_bytes = is_v2(kMemory) ? memory["anon"] + memory["shmem"] + memory["pagetables"]
                                    : memory["total_rss"] + memory["total_shmem"];
  usage.oom_kills = events["oom_kill"];
  return usage;
}

Result<std::vector<Fd>> Cgroup::open_for_join() const {
  // With v1, moving a single thread is much faster than moving a process, because it needs no global lock.
  std::set<fs::path> paths;
  for (const Controller each : {kCpu, kCpuAccounting, kMemory, kPids})
    paths.insert(file(each, "cgroup.procs", "tasks"));
  if (!v1_freezer_.empty()) paths.insert(v1_freezer_ / path_ / "tasks");
  std::vector<Fd> files;
  for (const fs::path& path : paths) {
    HELIUM_ASSIGN(files.emplace_back(), open_file(path, O_WRONLY));
  }
  return files;
}

bool Cgroup::join(const std::vector<Fd>& files) {
  return std::ranges::all_of(files, [](const Fd& file) { return ::write(file.get(), "0", 1) == 1; });
}

}  // namespace helium::limits
