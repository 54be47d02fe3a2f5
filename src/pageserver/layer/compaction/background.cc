#include "pageserver/layer/compaction/background.h"

#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <fstream>

namespace helium::layer {
namespace {

std::atomic<int> background_nice{0};
thread_local bool is_background_thread = false;

// Returns true if `line` of /proc/self/cgroup ("ID:CONTROLLERS:PATH") names a cgroup that controls CPU time. In cgroup
// v2, every group except the real root has a cpu.weight file.
bool is_cpu_cgroup(const std::string& line, const std::filesystem::path& mount) {
  if (!line.starts_with("0::/"))
    return (line.contains(":cpu:") || line.contains("cpu,") || line.contains(",cpu:")) && !line.ends_with(":/");
  const std::string top = line.substr(4, line.find('/', 4) - 4);
  std::error_code ignored;
  return exists(mount / "cpu.weight", ignored) || exists(mount / top / "cpu.weight", ignored);
}

}  // namespace

bool schedules_by_session(const std::filesystem::path& root) {
  std::ifstream cgroups(root / "proc/self/cgroup");
  for (std::string line; std::getline(cgroups, line);) {
    if (is_cpu_cgroup(line, root / "sys/fs/cgroup")) return false;
  }
  return std::ifstream(root / "proc/sys/kernel/sched_autogroup_enabled").get() == '1';
}

int default_background_nice() { return getsid(0) == getpid() && schedules_by_session() ? kBackgroundNice : 0; }

void set_background_nice(int nice) { background_nice = nice; }

void enter_background_mode() {
  is_background_thread = true;
  if (background_nice == 0) return;
  const sched_param parameters{};
  sched_setscheduler(0, SCHED_BATCH, &parameters);  // the thread preempts no other thread when it wakes up
  setpriority(PRIO_PROCESS, static_cast<id_t>(gettid()),
              getpriority(PRIO_PROCESS, static_cast<id_t>(getpid())) + background_nice);
}

bool is_in_background_mode() { return is_background_thread; }

}  // namespace helium::layer
