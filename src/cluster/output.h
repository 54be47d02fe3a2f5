// Lines on stdout. Each is flushed: people and scripts watch commands that take a while.

#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <utility>

#include "base/log.h"
#include "base/result.h"

namespace helium::cluster {

// A daemon sets it first thing in main: then all of this goes to its log.
inline bool speaks_to_log = false;

template <typename... Args>
void say(fmt::format_string<Args...> format, Args&&... args) {
  if (speaks_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  fmt::print(stdout, "{}\n", fmt::format(format, std::forward<Args>(args)...));
  std::fflush(stdout);
}

// Progress, for people: on stderr, so that what a command answers stays by itself.
template <typename... Args>
void tell(fmt::format_string<Args...> format, Args&&... args) {
  if (speaks_to_log) return log::info(fmt::format(format, std::forward<Args>(args)...));
  fmt::print(stderr, "{}\n", fmt::format(format, std::forward<Args>(args)...));
}

// Of several steps that do not wait for one another, the first error is the command's own; others are said.
inline void keep_first(Status& first, Status next) {
  if (next) return;
  if (first) {
    first = std::move(next);
  } else {
    say("{}", next.error().full_text());
  }
}

}  // namespace helium::cluster
