// What the file layer adds to a shutdown of PostgreSQL.
//
// Source: PostgreSQL 14 to 18 postmaster.c, pqsignal.c, be-secure.c, slot.c (CheckPointReplicationSlots).

#pragma once

#include <signal.h>

namespace helium::vfs {

// A process that has stream connections shuts them down and terminates itself when it gets this signal with this value
// (sigqueue). Other processes ignore it. SIGTERM alone is not enough: a backend that is sending an error to a client
// that does not read holds its interrupts. The signal is SIGCONT because PostgreSQL never blocks or handles that one.
inline constexpr int kDisconnectSignal = SIGCONT;
inline constexpr int kDisconnectValue = 0x48454c49;

// Call this before a file is opened. It makes the shutdown checkpoint save every replication slot. Up to version 16,
// PostgreSQL does not save a slot whose consumer only confirmed a position, and later sends those changes again.
void save_slots_at_shutdown(const char* name, int flags);

}  // namespace helium::vfs
