// TermHistory: which term wrote which part of a timeline's WAL.
//
// An entry (term, lsn) says: WAL from lsn on belongs to term, until the next entry. Terms rise strictly, positions
// never fall; two entries with one start are normal (the first of them wrote nothing). WAL before the first entry
// belongs to term 0, which all share: the timeline starts there, or what was before is final and told no more
// (Acceptor::forget_history). So of two histories of one log, either may begin later than the other.
// Positions in a history are record ends. Pure functions, safe from any thread. Why each rule is so:
// docs/protocols/wal_commit.md, rules 1, 2, 4 and 6, "Histories that forget".

#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/lsn.h"

namespace helium {

struct TermSwitch {
  uint64_t term = 0;
  Lsn lsn;  // where the term's WAL starts
  friend bool operator==(const TermSwitch&, const TermSwitch&) = default;
};
using TermHistory = std::vector<TermSwitch>;

// Terms rise strictly from 1, positions never fall.
bool is_valid_history(std::span<const TermSwitch> history);

// The term that owns a log that ends at flush_lsn: the last entry that starts at or before it (an entry that starts
// exactly there counts: its start was adopted). 0 if none. This is what counts in an election.
uint64_t log_term_at(std::span<const TermSwitch> history, Lsn flush_lsn);

// Of the history of a committed log that goes on behind `lsn`: a term by which other histories prove that their logs are the same
// up to there, and in the record that follows. Precondition: it is not empty.
uint64_t witness_term(std::span<const TermSwitch> committed, Lsn lsn);
// The proof. That of every term which can still commit gives it.
bool passes_through(std::span<const TermSwitch> history, Lsn lsn, uint64_t witness);

// The entries that start at or before flush_lsn; the first one in any case, since what is before it is shared.
TermHistory cut_history(std::span<const TermSwitch> history, Lsn flush_lsn);

// Up to where the log (mine, my_flush_lsn) is a prefix of the log that `theirs` describes; at most my_flush_lsn. nullopt:
// nothing proves it, since one of the two has forgotten what the other one ends with.
std::optional<Lsn> fork_point(std::span<const TermSwitch> mine, Lsn my_flush_lsn, std::span<const TermSwitch> theirs);

// Both histories prove the same log before `upto` (a reader that holds WAL up to there may follow).
bool histories_agree(std::span<const TermSwitch> a, std::span<const TermSwitch> b, Lsn upto);

// What a reader that holds WAL up to `have`, of history `ours`, is to think of a safekeeper that announces `theirs`. It holds what is
// committed only, and what a safekeeper forgot is final: without an entry that both tell of, all before the first of theirs is shared.
// `their_commit_lsn` is a position up to which the log that `theirs` describes is committed. Histories that differ only at or
// after that position are no contradiction, because uncommitted WAL may still be replaced.
enum class HistoryFit {
  kAgrees,     // its WAL behind `have` may be taken
  kLags,       // its history differs from ours only where it has committed nothing: it may still come to agree
  kDisagrees,  // both sides have committed the same position in different terms: one of the two is wrong
  kForgotten,  // we hold WAL behind its beginning, of terms that it has forgotten: one of the two is wrong
};
HistoryFit fit_history(std::span<const TermSwitch> ours, Lsn have, std::span<const TermSwitch> theirs,
                       Lsn their_commit_lsn);

// "1@0/16B3740 2@0/16B5A50"
std::string to_string(std::span<const TermSwitch> history);

}  // namespace helium
