// PostgreSQL's launcher of subscriptions waits while the data directory has a certain file (compute/subscriptions.h).
// Source: PostgreSQL 14 to 18 launcher.c, relcache.c.

#pragma once

namespace helium::vfs {

inline constexpr const char* kLauncherHold = "subscriptions_rest.signal";
// While this file exists, every new process waits before it reads a table, except walsenders of physical replication
// (compute/feedback_handover.h).
inline constexpr const char* kBackendHold = "standby_feedback_pending.signal";

// Before fopen(name), in every process. May leave by PostgreSQL's interrupts.
void hold_launcher(const char* name);

}  // namespace helium::vfs
