// Helpers for long copies: a progress line on stderr every two seconds, and a check for free disk space. Not thread
// safe.

#pragma once

#include <fmt/format.h>

#include <chrono>
#include <filesystem>

#include "common/base/quantity.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/base/output.h"

namespace helium::transfer {

class Progress {
 public:
  // `total_bytes` may be an estimate.
  Progress(std::string what, uint64_t total_bytes) : what_(std::move(what)), total_bytes_(total_bytes) {
    print_to(stderr, "{}: {} ...\n", what_, format_size(total_bytes_));
  }

  void add(uint64_t bytes) {
    done_bytes_ += bytes;
    if (Clock::now() - printed_at_ < std::chrono::seconds(2)) return;
    printed_at_ = Clock::now();
    print_to(stderr, "{}: {} of {} ...\n", what_, format_size(done_bytes_),
             format_size(std::max(total_bytes_, done_bytes_)));
  }

 private:
  using Clock = std::chrono::steady_clock;
  const std::string what_;
  const uint64_t total_bytes_;
  uint64_t done_bytes_ = 0;
  Clock::time_point printed_at_ = Clock::now();
};

// Returns kNoSpace unless 128 MB would remain free after writing `bytes`. The reserve is for safekeepers and endpoints,
// which may use the same disk.
inline Status check_free_space_for(const std::filesystem::path& dir, uint64_t bytes) {
  const uint64_t needed = bytes + (uint64_t{128} << 20);
  HELIUM_ASSIGN(const uint64_t free, agent::free_disk_bytes(dir));
  if (free >= needed) return {};
  return fail(ErrorCode::kNoSpace,
              fmt::format("not enough disk space in '{}': at least {} are needed, but only {} "
                          "are free",
                          dir.string(), format_size(needed), format_size(free)),
              "Free some space on that disk.");
}

}  // namespace helium::transfer
