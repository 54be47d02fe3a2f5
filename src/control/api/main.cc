// The entry point of helium_control, which serves the API, executes its operations, and wakes endpoints for the proxy.
#include <sys/resource.h>
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>

#include "common/base/daemon.h"
#include "common/base/heap.h"
#include "control/api/console/site.h"
#include "control/api/daemon.h"
#include "control/features/verification/drill_worker.h"

extern "C" const char helium_console_begin[], helium_console_end[];  // See cmake/console.cmake.

int main(int argc, char** argv) {
  const std::string_view first = argc > 1 ? argv[1] : "";
  if (first == "--version") return std::puts("helium_control " HELIUM_VERSION) < 0;
  if (argc != 3 || (first != "--dir" && first != "--drill")) {
    std::puts(
        "Usage: helium_control --dir DIR\n"
        "Runs Helium's control plane for the cluster in directory DIR. It is normally started by 'helium start'.");
    return first == "--help" || first == "-h" ? 0 : 2;
  }
  helium::block_stop_signals();
  helium::raise_descriptor_limit();
  helium::limit_free_heap_memory();
  // Work moves between many threads, so each further heap would grow to the size of the largest task.
  ::mallopt(M_ARENA_MAX, 2);
  ::umask(0077);
  const rlimit none{0, 0};  // Disable core files, which would contain passwords.
  ::setrlimit(RLIMIT_CORE, &none);
  ::setenv("HELIUM_REPO_DIR", argv[2], 1);
  if (first == "--drill") std::_Exit(helium::verification::run_drill_worker());
  helium::api::set_console_archive({helium_console_begin, helium_console_end});
  std::fprintf(stderr, "helium_control: %s\n", helium::api::run_daemon().full_text().c_str());
  std::_Exit(1);  // Tasks of the work queue may still be running.
}
