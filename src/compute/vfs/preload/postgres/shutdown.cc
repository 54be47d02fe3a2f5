#include "compute/vfs/preload/postgres/shutdown.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "compute/vfs/preload/auxiliary.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

// Only descriptors below this number are searched for connections. That is enough, because max_files_per_process is
// 1000 by default, and the client's socket is among the first descriptors that a backend has.
constexpr int kDescriptorsSearched = 4096;

bool is_stream_connection(int fd) {
  int type = 0;
  socklen_t type_size = sizeof type;
  sockaddr_storage peer;
  socklen_t peer_size = sizeof peer;
  return getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &type_size) == 0 && type == SOCK_STREAM &&
         getpeername(fd, reinterpret_cast<sockaddr*>(&peer), &peer_size) == 0;
}

// Up to version 15, dblink and postgres_fdw process no interrupts while they connect to a host that does not respond.
bool is_connecting(int fd) {
  tcp_info info{};
  socklen_t size = sizeof info;
  return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_state == TCP_SYN_SENT;
}

// Handles kDisconnectSignal by shutting down all connections of this process and terminating it. The connections
// include those that the process has opened itself, for example for dblink or postgres_fdw.
void disconnect(int, siginfo_t* signal, void*) {
  if (signal->si_code != SI_QUEUE || signal->si_value.sival_int != kDisconnectValue) return;
  const int saved_errno = errno;
  bool was_connected = false;
  for (int fd = STDERR_FILENO + 1; fd < kDescriptorsSearched; ++fd) {
    if ((is_stream_connection(fd) || is_connecting(fd)) && shutdown(fd, SHUT_RDWR) == 0) was_connected = true;
  }
  if (was_connected) kill(getpid(), SIGTERM);
  errno = saved_errno;
}

// The postmaster's children inherit the handler.
__attribute__((constructor)) void handle_disconnect_signal() {
  void* postgres_marker;
  find_symbol(postgres_marker, "MyProcPort");
  if (postgres_marker == nullptr) return;
  struct sigaction action{};
  action.sa_sigaction = disconnect;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  sigaction(kDisconnectSignal, &action, nullptr);
}

}  // namespace

// The checkpointer writes the control file at the beginning of a shutdown checkpoint, before it saves the slots. No
// consumer can confirm a position after that.
void save_slots_at_shutdown(const char* name, int flags) {
  if (name == nullptr || (flags & O_ACCMODE) == O_RDONLY) return;
  if (strstr(name, "global/pg_control") == nullptr || process_kind() != ProcessKind::kCheckpointer) return;
  void* (*search_slot)(const char*, bool);
  void (*mark_dirty)();
  void** my_slot;
  find_symbol(search_slot, "SearchNamedReplicationSlot");
  find_symbol(mark_dirty, "ReplicationSlotMarkDirty");
  find_symbol(my_slot, "MyReplicationSlot");
  if (search_slot == nullptr || mark_dirty == nullptr || my_slot == nullptr) return;
  const int saved_errno = errno;
  if (DIR* slots = postmaster_is_stopping() ? opendir("pg_replslot") : nullptr) {
    while (const dirent* entry = readdir(slots)) {
      *my_slot = search_slot(entry->d_name, true);
      if (*my_slot != nullptr) mark_dirty();
    }
    *my_slot = nullptr;
    closedir(slots);
  }
  errno = saved_errno;
}

}  // namespace helium::vfs
