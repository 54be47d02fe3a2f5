// An Lsn is a position in one timeline's WAL, in bytes from the start of the WAL.
//
// It is printed like PostgreSQL's pg_lsn, as two hex halves ("0/16B3740"). Zero means "no position"
// (InvalidXLogRecPtr). It is a plain value that any thread may read.
// Source: PostgreSQL 15 src/include/access/xlogdefs.h.

#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/check.h"
#include "common/base/result.h"

namespace helium {

class Lsn {
 public:
  constexpr Lsn() = default;
  constexpr explicit Lsn(uint64_t bytes) : bytes_(bytes) {}
  static constexpr Lsn max() { return Lsn(UINT64_MAX); }

  constexpr uint64_t bytes() const { return bytes_; }
  constexpr bool is_valid() const { return bytes_ != 0; }

  friend constexpr auto operator<=>(Lsn, Lsn) = default;
  friend constexpr Lsn operator+(Lsn lsn, uint64_t bytes) { return Lsn(lsn.bytes_ + bytes); }
  // Returns the distance from b to a in bytes. a must not be less than b.
  friend constexpr uint64_t operator-(Lsn a, Lsn b) {
    CHECK(b.bytes_ <= a.bytes_);
    return a.bytes_ - b.bytes_;
  }

 private:
  uint64_t bytes_ = 0;
};

// Formats an LSN as "0/16B3740", in upper case and without leading zeros.
std::string to_string(Lsn lsn);
inline std::string format_as(Lsn lsn) { return to_string(lsn); }

// Parses an LSN. Returns kInvalid unless the whole text has the form HEX/HEX with 1 to 8 digits in each half.
Result<Lsn> parse_lsn(std::string_view text);

// A half-open range [start, end). An empty range is a bug, so the constructor CHECKs that start < end.
class LsnRange {
 public:
  constexpr LsnRange(Lsn start, Lsn end) : start_(start), end_(end) { CHECK(start < end); }
  constexpr Lsn start() const { return start_; }
  constexpr Lsn end() const { return end_; }
  constexpr bool contains(Lsn lsn) const { return start_ <= lsn && lsn < end_; }
  friend constexpr bool operator==(const LsnRange&, const LsnRange&) = default;

 private:
  Lsn start_;
  Lsn end_;
};

}  // namespace helium
