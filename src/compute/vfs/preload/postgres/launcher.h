// Makes starting PostgreSQL processes wait while the agent keeps a signal file in the data directory. The file
// kLauncherHold delays the logical replication launcher (compute/agent/saved_state/subscriptions.h), and kBackendHold
// delays every process that reads tables.
// Source: PostgreSQL 14 to 18 launcher.c, relcache.c.

#pragma once

namespace helium::vfs {

inline constexpr const char* kLauncherHold = "subscriptions_rest.signal";
// While this file exists, every new process waits before it reads a table, except walsenders of physical replication
// (compute/agent/standby/feedback_handover.h).
inline constexpr const char* kBackendHold = "standby_feedback_pending.signal";
// While this file exists, only clients of the Unix socket can read tables (compute/agent/adoption/adoption.h).
inline constexpr const char* kAdoptionHold = "adoption_pending.signal";

// Waits while one of the files above exists and applies to this process. Call it
// before fopen(name) in every process. It processes PostgreSQL's interrupts, so it may not return.
void wait_for_hold_files(const char* name);

}  // namespace helium::vfs
