#include "common/io/process_tree.h"

#include <signal.h>

#include <charconv>
#include <cstdio>
#include <filesystem>
#include <map>
#include <thread>

#include "common/io/durable_file.h"

namespace helium {

std::vector<pid_t> living_descendants(pid_t root) {
  std::multimap<pid_t, pid_t> children;  // Keyed by the parent's pid.
  std::error_code error;
  for (std::filesystem::directory_iterator it("/proc", error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename();
    pid_t pid = 0, parent = 0;
    if (std::from_chars(name.data(), name.data() + name.size(), pid).ec != std::errc()) continue;
    // The file reads "pid (command) state ppid ...", and the command may contain any character.
    const std::string stat = read_text_file(it->path() / "stat").value_or("");
    const size_t command_end = stat.rfind(')');
    char state = 0;
    if (command_end == stat.npos || std::sscanf(stat.c_str() + command_end, ") %c %d", &state, &parent) != 2) continue;
    if (state != 'Z' && state != 'X') children.emplace(parent, pid);
  }
  std::vector<pid_t> found{root};
  for (size_t i = 0; i < found.size(); ++i) {
    while (auto child = children.extract(found[i])) found.push_back(child.mapped());
  }
  found.erase(found.begin());
  return found;
}

bool kill_descendants(pid_t root, std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  // A scan of /proc can miss a process whose parent exits during the scan. The loop therefore ends only after two
  // consecutive scans have found no descendants.
  for (int empty_scans = 0; empty_scans < 2;) {
    const std::vector<pid_t> alive = living_descendants(root);
    empty_scans = alive.empty() ? empty_scans + 1 : 0;
    if (alive.empty()) continue;
    if (std::chrono::steady_clock::now() > deadline) return false;
    for (const pid_t pid : alive) ::kill(pid, SIGKILL);
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return true;
}

}  // namespace helium
