// Structured logging to stderr, with one JSON object per line:
//   {"ts":"2026-11-22T10:37:21.123456Z","level":"INFO","msg":"wal feed connected","timeline":"de20…","lsn":"0/16B5A50"}
//
// An error is logged once, by the code that handles it. WARN means that an operator should investigate. All functions
// are thread safe.

#pragma once

#include <initializer_list>
#include <string>
#include <string_view>
#include <type_traits>

#include "common/base/ids.h"
#include "common/base/lsn.h"

namespace helium::log {

enum class Level { kDebug, kInfo, kWarn, kError };

// A named value in a log line, converted to text. Numbers and booleans are written without quotes.
struct Field {
  Field(std::string_view name, std::string_view value);
  Field(std::string_view name, const std::string& value);
  Field(std::string_view name, const char* value);
  Field(std::string_view name, bool value);
  Field(std::string_view name, Lsn value);
  Field(std::string_view name, const Error& value);
  template <typename Tag>
  [[gnu::noinline]] Field(std::string_view name, const Id<Tag>& value)
      : name(name), text(to_string(value)), quoted(true) {}
  template <typename T>
    requires std::is_arithmetic_v<T>
  [[gnu::noinline]] Field(std::string_view name, T value) : name(name), text(std::to_string(value)), quoted(false) {}
  Field(const Field&) = default;
  ~Field();

  std::string_view name;
  std::string text;
  bool quoted;
};

// Sets the lowest level that is logged. The initial level is kInfo, unless HELIUM_LOG=debug|info|warn|error is set.
void set_level(Level min_level);

// From now on, a thread of its own writes the log, and a caller waits for at most half a second. A disk that hangs then
// cannot keep the process from ending a lease or a fenced PostgreSQL. Call it once, after any change of the user. A
// child must not log between fork() and exec().
void limit_waits_for_disk();
void write(Level level, std::string_view message, std::initializer_list<Field> fields = {});

inline void debug(std::string_view message, std::initializer_list<Field> fields = {}) {
  write(Level::kDebug, message, fields);
}
inline void info(std::string_view message, std::initializer_list<Field> fields = {}) {
  write(Level::kInfo, message, fields);
}
inline void warn(std::string_view message, std::initializer_list<Field> fields = {}) {
  write(Level::kWarn, message, fields);
}
inline void error(std::string_view message, std::initializer_list<Field> fields = {}) {
  write(Level::kError, message, fields);
}

}  // namespace helium::log
