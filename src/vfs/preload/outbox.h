// The WAL writer's half of the agent's outbox (vfs/outbox.h).
//
// Errors: a task that cannot be done, or that PostgreSQL leaves by an ERROR, is answered as failed.
// Source: PostgreSQL 14 to 18 storage.c (RelationTruncate), procarray.h.

#pragma once

namespace helium::vfs {

// In the WAL writer, with no lock held.
void empty_outbox();

}  // namespace helium::vfs
