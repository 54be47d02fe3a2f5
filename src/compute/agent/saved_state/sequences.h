// Saves the exact state of sequences at a clean stop. PostgreSQL logs a sequence 32 values ahead, so that most
// nextval() calls need no WAL. The actual value is only in the sequence's page, which storage never sees. After the
// last process has exited, the agent reads these pages and writes them to WAL. The next compute, or a branch created at
// that point, then continues without a gap.
//
// Nothing is read after a crash. Sequences then continue after the logged value, as they do after a crash of stock
// PostgreSQL.
// Errors: pages that are unreadable or are not sequence pages are skipped. Threads: not thread-safe.
// Source: PostgreSQL 14 to 18 sequence.c (nextval_internal, seq_redo), sequence.h.

#pragma once

#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/pg/rel.h"
#include "compute/vfs/cache_server.h"

namespace helium::agent {

struct SequenceState {
  pg::RelTag rel;
  Bytes tuple;  // Includes the tuple header. log_cnt is 0.
  friend bool operator==(const SequenceState&, const SequenceState&) = default;
};

// Returns the tuple of a logged sequence whose actual value lags the value in WAL. Returns nullopt if the page is not a
// sequence page or WAL has the same value.
std::optional<Bytes> lagging_sequence_tuple(ByteView page);

// Returns the sequences that PostgreSQL wrote in this run and whose value lags WAL. Precondition: its last process has
// exited cleanly.
std::vector<SequenceState> read_sequences(vfs::CacheServer& cache);

}  // namespace helium::agent
