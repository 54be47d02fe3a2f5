// Compares the PostgreSQL timelines of a source with those that Helium has followed. The functions are pure.
// Source: PostgreSQL 15 timeline.c.

#pragma once

#include "common/base/result.h"
#include "common/wire/source/messages.h"

namespace helium::follower {

// Parses the history file of timeline `current`. Errors: kInvalid.
Result<wire::SourceHistory> parse_history(const std::string& text, uint32_t current);

// Returns the timeline that has the WAL from `lsn` on. `history` must not be empty.
uint32_t timeline_at(const wire::SourceHistory& history, Lsn lsn);

struct HistoryVerdict {
  enum Kind {
    kContinues,  // The server's history has all of Helium's WAL.
    kForked,     // The server has left Helium's history at `fork_lsn`.
    kOutdated    // The server has missed a failover that Helium has followed.
  } kind;
  Lsn fork_lsn{};
};
// `followed` describes Helium's WAL, which ends at `end`.
HistoryVerdict compare_histories(const wire::SourceHistory& followed, Lsn end, const wire::SourceHistory& server);

}  // namespace helium::follower
