// FileMirror copies the few files that the proxy and the control plane read, from a sandbox's disk to the endpoint's
// directory, which must be the working directory. The tenant therefore never writes to the machine's disk, and the
// readers only ever see regular files of a limited size.
//
// The class is not thread safe. Source: inotify(7).

#pragma once

#include <chrono>
#include <filesystem>
#include <set>
#include <string>

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::agent {

// Returns how long a supervisor pauses after it has written this many bytes for its tenant.
inline std::chrono::microseconds pause_after_writing(size_t bytes) { return std::chrono::microseconds(bytes / 8); }

class FileMirror {
 public:
  explicit FileMirror(std::filesystem::path inside) : inside_(std::move(inside)) {}

  // Copies endpoint.json and the files that outlive a run into the sandbox, and removes the other copies.
  Status start(uid_t owner);
  // Becomes readable when copy_changes() has work.
  const Fd& events() const { return events_; }
  // Returns the number of bytes that it has written. A copy that fails is tried again by the next call.
  size_t copy_changes();

 private:
  void read_events();
  Result<size_t> copy_out(const std::string& name, size_t bytes_max) const;
  size_t copy_log();

  const std::filesystem::path inside_;
  Fd events_, inner_log_, outer_log_;
  off_t log_offset_ = 0;  // The bytes of inner_log_ before this offset have been copied.
  std::set<std::string> changed_;
};

}  // namespace helium::agent
