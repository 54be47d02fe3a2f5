// LogReader reads new lines from one log file, and follows log rotation, whether that replaces the file or moves its
// older content to a ".1" file (common/base/log_file.h).
//
// It reports no errors, and treats a missing file as empty. Not thread safe.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/io/fd.h"

namespace helium::cli {

class LogReader {
 public:
  explicit LogReader(std::filesystem::path path) : path_(std::move(path)) {}
  // Returns the complete lines that earlier calls have not returned.
  std::vector<std::string> read();

 private:
  void read_new_bytes(const Fd& file);

  std::filesystem::path path_;
  Fd file_;
  off_t offset_ = 0;
  std::string buffer_;
};

struct LogLine {
  std::string time;   // Sortable, like "2026-01-31 23:59:59.999". Empty if the line has no timestamp.
  std::string level;  // Set only for lines that a daemon logged.
  std::string text;   // The whole line in human-readable form, without control characters.
};
// Parses a line of a daemon's JSON log, of PostgreSQL's text log, or of any other format. Does no I/O.
LogLine parse_log_line(const std::string& line);

}  // namespace helium::cli
