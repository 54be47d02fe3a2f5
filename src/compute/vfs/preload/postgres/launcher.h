// Makes PostgreSQL's logical replication launcher wait while a certain file exists in the data directory
// (compute/agent/saved_state/subscriptions.h).
// Source: PostgreSQL 14 to 18 launcher.c, relcache.c.

#pragma once

namespace helium::vfs {

inline constexpr const char* kLauncherHold = "subscriptions_rest.signal";
// While this file exists, every new process waits before it reads a table, except walsenders of physical replication
// (compute/agent/standby/feedback_handover.h).
inline constexpr const char* kBackendHold = "standby_feedback_pending.signal";

// Waits while one of these files applies to this process. Call it before fopen(name) in every process. It processes
// PostgreSQL's interrupts, so it may not return.
void wait_for_hold_files(const char* name);

}  // namespace helium::vfs
