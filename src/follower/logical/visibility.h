// Visibility tells which committed transactions a snapshot of the source sees. It is pure.

#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <sstream>
#include <string>

namespace helium::follower::logical {

class Visibility {
 public:
  Visibility() = default;  // Sees nothing.
  // Takes the text of a pg_snapshot, which is "xmin:xmax:xip,...".
  explicit Visibility(const std::string& snapshot) {
    std::istringstream in(snapshot);
    uint64_t xid = 0;
    char separator = 0;
    if (in >> xid >> separator >> xid) xmax_ = static_cast<uint32_t>(xid);
    while (in >> separator >> xid) running_.insert(static_cast<uint32_t>(xid));
  }
  bool sees(uint32_t xid) const { return xmax_ && static_cast<int32_t>(xid - *xmax_) < 0 && !running_.contains(xid); }

 private:
  std::optional<uint32_t> xmax_;
  std::set<uint32_t> running_;
};

}  // namespace helium::follower::logical
