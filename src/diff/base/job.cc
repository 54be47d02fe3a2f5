#include "diff/base/job.h"

#include <sys/prctl.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <iostream>
#include <nlohmann/json.hpp>

#include "common/base/threads/mutex.h"
#include "common/base/text/json.h"

namespace helium::diff {
namespace {

std::atomic<bool> job_is_canceled{false};

std::string json_line(const nlohmann::json& line) {
  return line.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace

void report_progress(std::string_view phase, std::string_view message, uint64_t done, uint64_t total) {
  static Mutex mutex;  // Serializes the printing of progress, and with it the use of the next two variables.
  static std::string last_phase;
  static std::chrono::steady_clock::time_point last_time;
  const MutexLock lock(mutex);
  const auto now = std::chrono::steady_clock::now();
  if (phase == last_phase && now - last_time < std::chrono::milliseconds(200)) return;
  last_phase = phase;
  last_time = now;
  const nlohmann::json progress = {{"phase", phase}, {"message", message}, {"done", done}, {"total", total}};
  std::puts(json_line({{"progress", progress}}).c_str());
  // If nobody reads the output any longer, nobody needs the result either.
  if (std::fflush(stdout) != 0) set_canceled(true);
}

nlohmann::json read_input_line() {
  std::string line;
  std::getline(std::cin, line);
  return try_parse_json(line);
}

nlohmann::json send_request(const nlohmann::json& request) {
  std::puts(json_line({{"request", request}}).c_str());
  if (std::fflush(stdout) != 0) set_canceled(true);
  return read_input_line();
}

std::string outcome_line(const Result<nlohmann::json>& outcome) {
  if (outcome) return json_line({{"result", *outcome}});
  const Error& error = outcome.error();
  return json_line({{"error", {{"code", to_string(error.code)}, {"message", error.message}, {"hint", error.hint}}}});
}

void cancel_on_signals() {
  for (const int signal : {SIGINT, SIGTERM}) std::signal(signal, [](int) { job_is_canceled = true; });
  std::signal(SIGPIPE, SIG_IGN);
  const pid_t parent = ::getppid();
  ::prctl(PR_SET_PDEATHSIG, SIGTERM);
  if (::getppid() != parent) job_is_canceled = true;
}

void set_canceled(bool canceled) { job_is_canceled = canceled; }

bool is_canceled() { return job_is_canceled.load(std::memory_order_relaxed); }

Status check_canceled() {
  if (is_canceled()) return fail(ErrorCode::kCanceled, "the job was canceled");
  return {};
}

}  // namespace helium::diff
