// Prints lines for the user. Each line is flushed, because people and scripts follow the output of slow commands.

#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <functional>
#include <utility>

#include "common/base/log.h"
#include "common/base/result.h"

namespace helium {

// If true, all output goes to the log instead. A daemon sets it at the start of main().
inline bool output_to_log = false;

// If this is set, it gets what this thread prints, also in a daemon. The stream is stdout or stderr.
using OutputReceiver = std::function<void(std::FILE* stream, std::string_view text)>;
inline thread_local const OutputReceiver* output_receiver = nullptr;

// Sets output_receiver while it exists.
class OutputScope {
 public:
  explicit OutputScope(OutputReceiver receiver) : receiver_(std::move(receiver)) {}
  OutputScope(const OutputScope&) = delete;
  ~OutputScope() { output_receiver = outer_; }

 private:
  const OutputReceiver receiver_;
  const OutputReceiver* const outer_ = std::exchange(output_receiver, &receiver_);
};

inline bool prints_to_log() { return output_to_log && output_receiver == nullptr; }

inline void print_with(const OutputReceiver* receiver, std::FILE* stream, std::string_view text) {
  if (receiver != nullptr) return (*receiver)(stream, text);
  std::fwrite(text.data(), 1, text.size(), stream);
}

// Unlike fmt::print(), it does not throw if the write fails, so a closed pipe does not end a command halfway.
template <typename... Args>
void print_to(std::FILE* stream, fmt::format_string<Args...> format, Args&&... args) {
  print_with(output_receiver, stream, fmt::format(format, std::forward<Args>(args)...));
}

// Prints one line of the result on stdout.
template <typename... Args>
void print_line(fmt::format_string<Args...> format, Args&&... args) {
  if (prints_to_log()) return log::info(fmt::format(format, std::forward<Args>(args)...));
  print_to(stdout, "{}\n", fmt::format(format, std::forward<Args>(args)...));
  std::fflush(stdout);
}

// Prints a progress message on stderr, so that stdout carries only the command's result.
template <typename... Args>
void print_progress(fmt::format_string<Args...> format, Args&&... args) {
  if (prints_to_log()) return log::info(fmt::format(format, std::forward<Args>(args)...));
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
