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

// Waits while the file kBackendHold exists or, in the logical replication launcher, while kLauncherHold exists. Call it
// before fopen(name) in every process. It processes PostgreSQL's interrupts, so it may not return.
void wait_for_hold_files(const char* name);

}  // namespace helium::vfs
