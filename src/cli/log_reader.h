// LogReader: the lines of one log as they come, across both kinds of rotation (base/log_file.h).
//
// Errors: none; a file that is not there has no lines yet. Not thread safe.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "io/fd.h"

namespace helium::cli {

class LogReader {
 public:
  explicit LogReader(std::filesystem::path path) : path_(std::move(path)) {}
  // Whole lines that were not returned before.
  std::vector<std::string> read();

 private:
  void take(const Fd& file);

  std::filesystem::path path_;
  Fd file_;
  off_t offset_ = 0;
  std::string unfinished_;
};

struct LogLine {
  std::string time;   // "2026-01-31 23:59:59.999", so that it sorts; empty if the line has none
  std::string level;  // of a daemon's line
  std::string text;   // for people: all of it, without control characters
};
// Of a daemon's JSON, PostgreSQL's text, or anything else. Pure.
LogLine read_log_line(const std::string& line);

}  // namespace helium::cli
