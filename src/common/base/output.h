// Prints lines for the user. Each line is flushed, because people and scripts follow the output of slow commands.

#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <utility>

#include "common/base/log.h"
#include "common/base/result.h"

namespace helium {

// If true, all output goes to the log instead. A daemon sets it at the start of main().
inline bool output_to_log = false;

// Unlike fmt::print(), it does not throw if the write fails, so a closed pipe does not end a command halfway.
template <typename... Args>
void print_to(std::FILE* stream, fmt::format_string<Args...> format, Args&&... args) {
  const std::string text = fmt::format(format, std::forward<Args>(args)...);
  std::fwrite(text.data(), 1, text.size(), stream);
}

// Prints one line of the result on stdout.
template <typename... Args>
void print_line(fmt::format_string<Args...> format, Args&&... args) {
  if (output_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  print_to(stdout, "{}\n", fmt::format(format, std::forward<Args>(args)...));
  std::fflush(stdout);
}

// Prints a progress message on stderr, so that stdout carries only the command's result.
template <typename... Args>
void print_progress(fmt::format_string<Args...> format, Args&&... args) {
  if (output_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  print_to(stderr, "{}\n", fmt::format(format, std::forward<Args>(args)...));
}

// Collects the results of independent steps. Stores the first error in `first`, and prints later errors.
inline void keep_first_error(Status& first, Status next) {
  if (next) return;
  if (first) {
    first = std::move(next);
  } else {
    print_line("{}", next.error().full_text());
  }
}

}  // namespace helium
