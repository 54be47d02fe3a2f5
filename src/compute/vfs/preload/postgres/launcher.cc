#include "compute/vfs/preload/postgres/launcher.h"

#include <string.h>
#include <unistd.h>

#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"
#include <sys/socket.h>

namespace helium::vfs {

namespace {

bool serves_unix_socket() {
  const int* const* port;  // The first field of PostgreSQL's Port is the socket.
  int domain = 0;
  socklen_t size = sizeof domain;
  return find_symbol(port, "MyProcPort") && *port != nullptr &&
         getsockopt(**port, SOL_SOCKET, SO_DOMAIN, &domain, &size) == 0 && domain == AF_UNIX;
}

}  // namespace

// Each process opens pg_internal.init once, before it reads any catalog and with no lock held.
void wait_for_hold_files(const char* name) {
  if (name == nullptr || strcmp(name, "global/pg_internal.init") != 0) return;
  const bool* has_postmaster;
  if (!find_symbol(has_postmaster, "IsUnderPostmaster") || !*has_postmaster) return;
  bool (*is_launcher)();
  void (*process_interrupts)();
  find_symbol(is_launcher, "IsLogicalLauncher");
  find_symbol(process_interrupts, "ProcessInterrupts");
  const bool *is_walsender, *has_database;
  find_symbol(is_walsender, "am_walsender");
  find_symbol(has_database, "am_db_walsender");
  const bool reads_tables = is_walsender != nullptr && has_database != nullptr && (!*is_walsender || *has_database);
  while ((reads_tables && REAL(access)(kBackendHold, F_OK) == 0) ||
         (REAL(access)(kAdoptionHold, F_OK) == 0 && !serves_unix_socket())) {
    usleep(2'000);
    check_alive();
    process_interrupts();
  }
  while (is_launcher != nullptr && is_launcher() && REAL(access)(kLauncherHold, F_OK) == 0) {
    usleep(50'000);
    check_alive();
    process_interrupts();
  }
}

}  // namespace helium::vfs
