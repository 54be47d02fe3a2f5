// A follower in the logical mode applies several commits of its source in one transaction. It writes a logical message
// with their times into that transaction, so that the pageserver can resolve a time by the source's clock
// (docs/protocols/follower.md).

#pragma once

#include <cstdint>
#include <string_view>

namespace helium::wire {

// The payload is the transaction's id, `first` and `last`, each with 64 bits in network byte order.
inline constexpr std::string_view kSourceTimesPrefix = "helium_source_times";

// The times of the first and the last of these commits, or bounds for them, in Unix microseconds.
struct SourceTimes {
  int64_t first = 0, last = 0;
};

}  // namespace helium::wire
