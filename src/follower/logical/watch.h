// Protects the source, also while the thread that applies changes is busy or cannot reach the target.

#pragma once

#include "follower/logical/context.h"

namespace helium::follower::logical {

// Reports the problems of the source's settings. Returns kInvalid if following could harm it, and the connection's
// errors.
Status check_health(Exchange& exchange, const wire::SourceOrder& order, bool needs_new_slot);
bool is_health_problem(const wire::SourceProblem& problem);

// Unpublishes tables that have lost their key, and ends a copy that blocks a migration. It also keeps the stream open,
// but only while the source runs queries, because a shutdown waits for the stream. It needs a thread of its own.
[[noreturn]] void watch_source(Context& context);

}  // namespace helium::follower::logical
