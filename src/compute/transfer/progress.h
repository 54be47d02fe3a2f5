// Helpers for long copies: a progress line on stderr every two seconds, and a check for free disk space. Not thread
// safe.

#pragma once

#include <fmt/format.h>

#include <chrono>
#include <filesystem>

#include "common/base/quantity.h"
#include "compute/agent/postgres/data_directory.h"

namespace helium::transfer {

class Progress {
 public:
  // all_bytes may be an estimate.
  Progress(std::string what, uint64_t all_bytes) : what_(std::move(what)), all_bytes_(all_bytes) {
    fmt::print(stderr, "{}: {} ...\n", what_, format_size(all_bytes_));
  }

  void add(uint64_t bytes) {
    done_bytes_ += bytes;
    if (Clock::now() - told_at_ < std::chrono::seconds(2)) return;
    told_at_ = Clock::now();
    fmt::print(stderr, "{}: {} of {} ...\n", what_, format_size(done_bytes_), format_size(std::max(all_bytes_, done_bytes_)));
  }

 private:
  using Clock = std::chrono::steady_clock;
  const std::string what_;
  const uint64_t all_bytes_;
  uint64_t done_bytes_ = 0;
  Clock::time_point told_at_ = Clock::now();
};

// Returns kNoSpace unless 128 MB would remain free after writing `bytes`. Safekeepers and endpoints may use the same
// disk.
inline Status check_room_for(const std::filesystem::path& folder, uint64_t bytes) {
  const uint64_t needed = bytes + (uint64_t{128} << 20);
  HELIUM_ASSIGN(const uint64_t free, compute::free_disk_bytes(folder));
  if (free >= needed) return {};
  return fail(ErrorCode::kNoSpace, fmt::format("not enough disk space in '{}': at least {} are needed, but only {} "
                                               "are free",
                                               folder.string(), format_size(needed), format_size(free)),
              "Free some space on that disk.");
}

}  // namespace helium::transfer
