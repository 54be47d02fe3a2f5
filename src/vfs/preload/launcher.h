// PostgreSQL's launcher of subscriptions waits while the data directory has a certain file (compute/subscriptions.h).
// Source: PostgreSQL 14 to 18 launcher.c, relcache.c.

#pragma once

namespace helium::vfs {

inline constexpr const char* kLauncherHold = "subscriptions_rest.signal";

// Before fopen(name), in every process. May leave by PostgreSQL's interrupts.
void hold_launcher(const char* name);

}  // namespace helium::vfs
