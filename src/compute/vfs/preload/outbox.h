// The WAL writer's half of the agent's outbox (compute/vfs/cache/outbox.h).
//
// Errors: A task is reported as failed if it cannot be done, or if PostgreSQL raises an ERROR during it.
// Source: PostgreSQL 14 to 18 storage.c (RelationTruncate), procarray.h.

#pragma once

namespace helium::vfs {

// Executes the pending task, if there is one. Call it in the WAL writer, with no lock held.
void run_outbox_task();

}  // namespace helium::vfs
