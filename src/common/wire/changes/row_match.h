// RowMatch says whether two tuples are versions of the same row. The pageserver sends helium_diff one such letter for
// each pair of tuples (docs/internals/merge.md#the-identity-of-a-row).

#pragma once

namespace helium::wire {

enum class RowMatch : char {
  kSame = 's',
  kDifferent = 'd',
  kUnknown = 'u',  // For example, the table was rewritten, or the history has expired.
  kPending = 'p',  // The search has reached its deadline or another limit first, so the caller must ask again.
  kMissing = 'm',  // One of the states does not have the tuple.
};

}  // namespace helium::wire
