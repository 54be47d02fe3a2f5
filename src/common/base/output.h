// Prints lines for the user. Each line is flushed, because people and scripts follow the output of slow commands.

#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <utility>

#include "common/base/log.h"
#include "common/base/result.h"

namespace helium::cluster {

// If true, all output goes to the log instead. A daemon sets it at the start of main().
inline bool speaks_to_log = false;

// Prints one line of the result on stdout.
template <typename... Args>
void say(fmt::format_string<Args...> format, Args&&... args) {
  if (speaks_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  fmt::print(stdout, "{}\n", fmt::format(format, std::forward<Args>(args)...));
  std::fflush(stdout);
}

// Prints a progress message on stderr, so that stdout carries only the command's result.
template <typename... Args>
void tell(fmt::format_string<Args...> format, Args&&... args) {
  if (speaks_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  fmt::print(stderr, "{}\n", fmt::format(format, std::forward<Args>(args)...));
}

// Collects the results of independent steps. Stores the first error in `first`, and prints later errors.
inline void keep_first(Status& first, Status next) {
  if (next) return;
  if (first) {
    first = std::move(next);
  } else {
    say("{}", next.error().full_text());
  }
}

}  // namespace helium::cluster
