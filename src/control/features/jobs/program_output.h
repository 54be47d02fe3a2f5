// Parses the JSON lines that helium_diff prints (diff/base/job.h). Does no I/O. Not thread safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "control/features/jobs/job.h"

namespace helium::jobs {

class ProgramOutput {
 public:
  static constexpr size_t kLineBytesMax = 64 << 20;  // A longer line is ignored.

  // Takes the next bytes of the output, which may end inside a line.
  void add(std::string_view bytes);
  // Returns the newest progress, if some was printed since the last call.
  std::optional<Progress> take_progress() { return std::exchange(progress_, std::nullopt); }

  // Returns the request for whose response the program waits, if it has printed one since the last call.
  std::optional<json> take_request() { return std::exchange(request_, std::nullopt); }

  bool has_ignored_line() const { return has_ignored_line_; }

  // Returns the result, or the error. The error has a public code if it is about the tenant's databases or request.
  // Lines that are not JSON, such as those of a crash, become the detail of a private error.
  Result<json> outcome(int exit_status) const;

 private:
  void add_line(const std::string& text);

  std::string line_, other_text_;
  std::optional<Progress> progress_;
  std::optional<json> request_, result_;
  json error_;
  bool has_ignored_line_ = false;
};

}  // namespace helium::jobs
