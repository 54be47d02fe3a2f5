#include "cli/changes/job_wait.h"

#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <thread>
#include <utility>

#include "common/base/output.h"

namespace helium::cli {
namespace {

using PollClock = std::chrono::steady_clock;

std::atomic<bool> was_interrupted = false;

// While it exists, the first SIGINT or SIGTERM only sets was_interrupted.
class InterruptGuard {
 public:
  InterruptGuard() {
    struct sigaction action{};
    action.sa_handler = [](int) { was_interrupted = true; };
    action.sa_flags = static_cast<int>(SA_RESETHAND | SA_RESTART);
    ::sigaction(SIGINT, &action, &on_interrupt_);
    ::sigaction(SIGTERM, &action, &on_terminate_);
  }
  InterruptGuard(const InterruptGuard&) = delete;
  ~InterruptGuard() {
    ::sigaction(SIGINT, &on_interrupt_, nullptr);
    ::sigaction(SIGTERM, &on_terminate_, nullptr);
  }

 private:
  struct sigaction on_interrupt_{}, on_terminate_{};
};

// Prints nothing for work that ends within a second. A terminal gets one line that is rewritten, and a log gets a new
// line at most every five seconds.
class ProgressLine {
 public:
  ~ProgressLine() { clear(); }

  void show(const json& progress) {
    std::string text = safe_field(progress, "message");
    if (text.empty() || PollClock::now() < next_) return;
    if (const std::string total = field_text(progress, "total"); !total.empty() && total != "0")
      text += terminal_text(fmt::format(" ({} of {})", field_text(progress, "done"), total));
    if (is_terminal_) {
      print_to(stderr, "\r\033[K{} ...", shortened(text, 74));
    } else if (text != shown_) {
      print_progress("{} ...", text);
      next_ = PollClock::now() + std::chrono::seconds(5);
    }
    shown_ = text;
  }
  void clear() {
    if (is_terminal_ && !std::exchange(shown_, "").empty()) print_to(stderr, "\r\033[K");
  }

 private:
  const bool is_terminal_ = ::isatty(STDERR_FILENO) != 0;
  PollClock::time_point next_ = PollClock::now() + std::chrono::seconds(1);
  std::string shown_;
};

bool has_running_status(const json& object) {
  return object.at("status") == "running" || object.at("status") == "preparing" || object.at("status") == "merging";
}

Result<json> poll_job(const ApiClient& api, json object, const JobPolling& polling) {
  ProgressLine line;
  while (has_running_status(object)) {
    if (was_interrupted.exchange(false)) {
      line.clear();
      print_progress("Canceling ...");
      HELIUM_TRY(polling.cancel());
    }
    if (object.contains("progress")) line.show(object["progress"]);
    const PollClock::time_point start = PollClock::now();
    HELIUM_ASSIGN(const json response, api.get(polling.path + "?wait=0.5"));
    object = response.at(polling.field);
    if (has_running_status(object)) std::this_thread::sleep_until(start + polling.interval);
  }
  if (polling.cancels_after_end && was_interrupted.exchange(false)) HELIUM_TRY(polling.cancel());
  if (was_interrupted.exchange(false)) print_progress("The work ended before it could be canceled.");
  return object;
}

}  // namespace

Result<json> wait_for_job(const ApiClient& api, json object, const JobPolling& polling) {
  const InterruptGuard guard;
  return poll_job(api, std::move(object), polling);
}

Result<json> run_job(const ApiClient& api, const std::string& collection_path, const std::string& field,
                     const json& body) {
  const InterruptGuard guard;
  HELIUM_ASSIGN(const json created, api.request("POST", collection_path, body));
  const std::string path = collection_path + "/" + field_text(created.at(field), "id");
  bool has_canceled = false;
  const auto cancel = [&]() -> Status {
    has_canceled = true;
    HELIUM_TRY(api.request("DELETE", path));
    return {};
  };
  Result<json> ended = poll_job(api, created.at(field), {path, field, cancel});
  if (has_canceled || (ended && ended->at("status") == "canceled"))
    return fail(ErrorCode::kCanceled, "the command was canceled");
  if (!ended || ended->at("status") == "finished") return ended;
  return fail(ErrorCode::kInvalid, safe_field(ended->at("error"), "message"));
}

}  // namespace helium::cli
