#include "common/base/log.h"

#include <fmt/format.h>
#include <spdlog/logger.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <sys/time.h>

#include <atomic>
#include <cstdlib>
#include <ctime>

#include "common/base/log_file.h"
#include "common/base/threads/mutex.h"
#include <deque>
#include <thread>
#include <csignal>

namespace helium::log {
namespace {

Level level_from_environment() {
  const char* text = std::getenv("HELIUM_LOG");
  const std::string_view name = text ? text : "info";
  if (name == "debug") return Level::kDebug;
  if (name == "warn") return Level::kWarn;
  if (name == "error") return Level::kError;
  return Level::kInfo;
}

spdlog::level::level_enum to_spdlog(Level level) {
  switch (level) {
    case Level::kDebug: return spdlog::level::debug;
    case Level::kInfo: return spdlog::level::info;
    case Level::kWarn: return spdlog::level::warn;
    case Level::kError: return spdlog::level::err;
  }
  return spdlog::level::off;  // Tests use a level above kError to turn logging off.
}

// Returns the logger, which adds no formatting of its own. The sink writes each line with a single call, so lines from
// different threads and processes do not interleave. The logger is never destroyed, because threads may log while the
// process exits.
spdlog::logger& logger() {
  static spdlog::logger* const instance = [] {
    auto sink = std::make_shared<spdlog::sinks::stderr_sink_mt>();
    sink->set_formatter(std::make_unique<spdlog::pattern_formatter>("%v", spdlog::pattern_time_type::utc, "\n"));
    auto* created = new spdlog::logger("helium", std::move(sink));
    created->set_level(to_spdlog(level_from_environment()));
    return created;
  }();
  return *instance;
}

void append_quoted(std::string& line, std::string_view text) {
  line.push_back('"');
  for (const char c : text) {
    switch (c) {
      case '"': line += "\\\""; break;
      case '\\': line += "\\\\"; break;
      case '\n': line += "\\n"; break;
      case '\t': line += "\\t"; break;
      default:
        if (static_cast<unsigned char>(c) < 0x20) {
          line += fmt::format("\\u{:04x}", static_cast<unsigned>(c));
        } else {
          line.push_back(c);
        }
    }
  }
  line.push_back('"');
}

// Checks the size of this process's log file after every 256 kB written, and rotates the file if necessary.
void rotate_log_if_needed(size_t written) {
  static const char* const path = std::getenv(kLogFileVariable);
  if (path == nullptr) return;
  constexpr size_t kCheckIntervalBytes = 256 << 10;
  static std::atomic<size_t> unchecked_bytes{kCheckIntervalBytes};
  if (unchecked_bytes.fetch_add(written, std::memory_order_relaxed) + written < kCheckIntervalBytes) return;
  static Mutex* const mutex = new Mutex;  // Serializes rotations.
  const MutexLock lock(*mutex, std::try_to_lock);
  if (!lock.owns_lock()) return;
  unchecked_bytes.store(0, std::memory_order_relaxed);
  rotate_own_log(path);
}

void write_line(const std::string& line) {
  logger().log(spdlog::level::err, spdlog::string_view_t(line));
  rotate_log_if_needed(line.size() + 1);
}

class LogWriter {
 public:
  // Normally the line is in the file afterwards, so that a crash cannot lose it.
  void write(std::string line) {
    constexpr size_t kPendingLinesMax = 10'000;
    MutexLock lock(mutex_);
    if (pending_.size() >= kPendingLinesMax) return;
    pending_.push_back(std::move(line));
    const uint64_t number = written_ + pending_.size();
    added_.notify_one();
    if (!is_stalled_ &&
        !removed_.wait_for(lock, std::chrono::milliseconds(500), [&]() REQUIRES(mutex_) { return written_ >= number; }))
      is_stalled_ = true;
  }

  [[noreturn]] void run() {
    MutexLock lock(mutex_);
    while (true) {
      while (pending_.empty()) added_.wait(lock);
      const std::string line = std::move(pending_.front());
      lock.unlock();
      write_line(line);
      lock.lock();
      pending_.pop_front();
      ++written_;
      is_stalled_ &= !pending_.empty();
      removed_.notify_all();
    }
  }

 private:
  Mutex mutex_;
  CondVar added_, removed_;
  std::deque<std::string> pending_ GUARDED_BY(mutex_);
  uint64_t written_ GUARDED_BY(mutex_) = 0;
  bool is_stalled_ GUARDED_BY(mutex_) = false;
};
std::atomic<LogWriter*> log_writer = nullptr;

constexpr std::string_view kNames[] = {"DEBUG", "INFO", "WARN", "ERROR"};

}  // namespace

Field::Field(std::string_view name, std::string_view value) : name(name), text(value), quoted(true) {}
Field::Field(std::string_view name, const std::string& value) : name(name), text(value), quoted(true) {}
Field::Field(std::string_view name, const char* value) : name(name), text(value), quoted(true) {}
Field::Field(std::string_view name, bool value) : name(name), text(value ? "true" : "false"), quoted(false) {}
Field::Field(std::string_view name, Lsn value) : name(name), text(to_string(value)), quoted(true) {}
Field::Field(std::string_view name, const Error& value) : name(name), text(value.full_text()), quoted(true) {}
Field::~Field() = default;

void limit_waits_for_disk() {
  auto* const writer = new LogWriter;
  sigset_t all, before;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &before);  // The thread must not receive the process's signals.
  std::thread(&LogWriter::run, writer).detach();
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  log_writer = writer;
}

void set_level(Level min_level) { logger().set_level(to_spdlog(min_level)); }

void write(Level level, std::string_view message, std::initializer_list<Field> fields) {
  if (!logger().should_log(to_spdlog(level))) return;
  timeval now;
  gettimeofday(&now, nullptr);
  tm parts;
  gmtime_r(&now.tv_sec, &parts);
  std::string line = fmt::format("{{\"ts\":\"{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}Z\",\"level\":\"{}\",\"msg\":",
                                 parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min,
                                 parts.tm_sec, now.tv_usec, kNames[static_cast<int>(level)]);
  append_quoted(line, message);
  for (const Field& field : fields) {
    line.push_back(',');
    append_quoted(line, field.name);
    line.push_back(':');
    if (field.quoted) {
      append_quoted(line, field.text);
    } else {
      line += field.text;
    }
  }
  line.push_back('}');
  if (LogWriter* const writer = log_writer.load()) return writer->write(std::move(line));
  write_line(line);
}

}  // namespace helium::log
