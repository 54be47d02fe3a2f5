// A *sync* takes the target to a new snapshot of the source, in one transaction. The first copy, a change of the
// schema, a lost slot, a verification and the last step of a cutover are all syncs.

#pragma once

#include "follower/logical/context.h"
#include "follower/logical/followed_schema.h"
#include "follower/logical/tables.h"

namespace helium::follower::logical {

struct SyncOptions {
  bool has_slot = true;     // Without a usable slot, a new one is created and all tables are compared.
  bool verifies = false;    // The tables that follow the stream are compared too.
  bool is_final = false;    // All materialized views are refreshed.
  int64_t source_time = 0;  // The source's time before the sync, in Unix milliseconds.
};

// Updates the context's state. After an error, its sessions must be closed.
// Errors: those of Snapshot and Stream, and kInvalid if the target rejects even a complete new copy.
Status sync(Context& context, const SyncOptions& options);

Result<Catalog> stored_catalog(const TargetState& state);

// Returns those of the described tables that the catalog has.
Tables followed_tables(const std::string& description, const Catalog& catalog);

// Returns whether the slot has all changes after the target's position.
Result<bool> has_usable_slot(Context& context);
// Opens the context's stream at the target's position.
Status open_stream(Context& context);

}  // namespace helium::follower::logical
