// Assigns a range of terms to each start of a compute. Starts are numbered, and the compute's authentication token
// holds the number n of its start. The compute may use only the terms n * 2^24 to (n + 1) * 2^24 - 1, so a later start
// always has higher terms than an earlier one. The functions are pure. See docs/protocols/wal_commit.md.

#pragma once

#include <string>
#include <variant>

#include "common/base/testing/planted_bugs.h"
#include "common/wire/term_limits.h"
#include "common/wire/wal_commit.h"

namespace helium::wire {

inline constexpr uint64_t kTermsPerStart = uint64_t{1} << 24;
// A proposer sends a vote request for this term only to learn the state of the acceptor's log from the reply, not to be
// elected. Any compute may use this term, whatever its own range of terms is.
inline constexpr uint64_t kProbeTerm = 1;

struct TermRange {
  uint64_t begin = 0;  // The default range has all terms, because without authentication any compute may use any term.
  uint64_t end = UINT64_MAX;

  static TermRange of_start(uint64_t start) { return {start * kTermsPerStart, (start + 1) * kTermsPerStart}; }
  bool is_all() const { return *this == TermRange(); }
  bool contains(uint64_t term) const { return begin <= term && term < end; }
  Status check(uint64_t term) const {
    if (contains(term)) return {};
    return fail(ErrorCode::kInvalid,
                "term " + std::to_string(term) + " is outside the range of terms that the token allows");
  }
  friend bool operator==(const TermRange&, const TermRange&) = default;
};

// Returns kInvalid if a proposer's message uses a term outside `owned`. The caller checks this before it passes the
// message to the acceptor.
inline Status check_owned(const TermRange& owned, const ProposerMessage& message) {
  if (const auto* append = std::get_if<Append>(&message); append && !planted(Bug::kAppendInUnownedTerm))
    return owned.check(append->term);
  if (const auto* won = std::get_if<Elected>(&message); won && !planted(Bug::kElectedInUnownedTerm))
    return owned.check(won->term);
  const auto* vote = std::get_if<VoteRequest>(&message);
  return vote && vote->term != kProbeTerm && !planted(Bug::kVoteInUnownedTerm) ? owned.check(vote->term) : Status();
}

}  // namespace helium::wire
