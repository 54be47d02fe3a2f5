// A TermHistory records which term (election number) wrote which part of a timeline's WAL.
//
// An entry (term, lsn) means that the WAL from lsn up to the next entry belongs to that term. Terms increase strictly
// and positions never decrease. Two entries may have the same start, if the first term wrote nothing. WAL before the
// first entry belongs to term 0 and is common to all logs. Either the timeline starts there, or the earlier entries
// were final and have been pruned (Acceptor::trim_history). Two histories of the same log may therefore begin at
// different entries.
// Positions in a history are record ends. The functions are pure and can be called from any thread. For the reasons,
// see rules 1, 2, 4 and 6 and "Histories that forget" in docs/protocols/wal_commit.md.

#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/base/lsn.h"

namespace helium {

struct TermSwitch {
  uint64_t term = 0;
  Lsn lsn;  // where the term's WAL starts
  friend bool operator==(const TermSwitch&, const TermSwitch&) = default;
};
using TermHistory = std::vector<TermSwitch>;

// Returns whether terms are at least 1 and increase strictly, and positions are valid and never decrease.
bool is_valid_history(std::span<const TermSwitch> history);

// Returns the term at the end of a log that ends at `flush_lsn`. Elections use this "log term" to find the most
// advanced log. It is the term of the last entry that starts at or before `flush_lsn`, or 0 if there is none. An entry
// that starts exactly at `flush_lsn` counts, because the acceptor has already adopted that term's log.
uint64_t log_term_at(std::span<const TermSwitch> history, Lsn flush_lsn);

// Returns the witness term for `lsn`: the term that wrote the committed WAL there, or the first term of `committed` if
// that is later. With it, passes_through() can check that another log equals the committed log up to `lsn` and in the
// next record. `committed` must be the non-empty history of a committed log that extends past `lsn`.
uint64_t witness_term(std::span<const TermSwitch> committed, Lsn lsn);
// Returns true if the log that `history` describes provably equals the committed log up to `lsn` and in the next
// record. `witness` is the result of witness_term() for the committed log and the same LSN. The result is true for the
// history of every proposer that can still commit WAL.
bool passes_through(std::span<const TermSwitch> history, Lsn lsn, uint64_t witness);

// Returns the entries of `history` that start at or before `flush_lsn`. The first entry is always kept, because it
// marks the end of the WAL that all logs share.
TermHistory cut_history(std::span<const TermSwitch> history, Lsn flush_lsn);

// Returns the LSN, at most `local_flush_lsn`, up to which the local log is a prefix of the log that `remote` describes.
// Returns nullopt if that cannot be proven, because one history has pruned the entries with which the other ends.
std::optional<Lsn> fork_point(std::span<const TermSwitch> local, Lsn local_flush_lsn,
                              std::span<const TermSwitch> remote);

// Returns whether both histories provably describe the same log before `upto`. If so, a reader that holds WAL up to
// there may continue from the other log.
bool histories_agree(std::span<const TermSwitch> a, std::span<const TermSwitch> b, Lsn upto);

// The result of compare_histories(), which decides whether a reader can follow a safekeeper. The reader holds WAL up to
// `reader_lsn` with the history `reader_history`, and the safekeeper reports the history `remote`. A reader holds only
// committed WAL, and pruned entries are final. If the histories have no common entry, all WAL before the first entry of
// `remote` is therefore shared. The safekeeper's log is committed up to `remote_commit_lsn`. Histories that differ only
// at or after that position do not conflict, because uncommitted WAL may still be replaced.
enum class HistoryMatch {
  kAgrees,     // The reader may ingest the safekeeper's WAL after `reader_lsn`.
  kLags,       // The histories differ only where the safekeeper has committed nothing, so they may still converge.
  kDisagrees,  // Both have committed the same position in different terms, so one of them is wrong.
  // The reader has WAL past the first entry of the safekeeper's history, but attributes it to older terms, which the
  // safekeeper has pruned from its history. So either the reader or the safekeeper is wrong.
  kPruned,
};
HistoryMatch compare_histories(std::span<const TermSwitch> reader_history, Lsn reader_lsn,
                               std::span<const TermSwitch> remote, Lsn remote_commit_lsn);

// Returns text like "1@0/16B3740 2@0/16B5A50".
std::string to_string(std::span<const TermSwitch> history);

}  // namespace helium
