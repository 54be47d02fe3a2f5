#include "cli/remote/admin_command.h"

#include <csignal>
#include <thread>

#include "cli/prompt.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "control/election/forwarding.h"
#include "control/store/documents.h"

namespace helium::cli {
namespace {

std::atomic<bool> has_got_sigint = false;

// While it exists, the first SIGINT only sets has_got_sigint.
struct InterruptScope {
  void (*const previous)(int) = std::signal(SIGINT, [](int) {
    has_got_sigint = true;
    std::signal(SIGINT, SIG_DFL);
  });
  ~InterruptScope() { std::signal(SIGINT, previous); }
};

Status run_admin_action(std::string* project, const AdminAction& action) {
  HELIUM_ASSIGN(const ApiClient api, connect_to_selected_context());
  if (project != nullptr && project->empty()) *project = selected_project(api);
  while (true) {
    const Status done = action.run(api);
    if (done || !done.error().message.starts_with(admin::kUnconfirmedDeletion)) return done;
    const std::string object = done.error().message.substr(admin::kUnconfirmedDeletion.size());
    if (confirmation().of_anything) return done;
    HELIUM_TRY(confirm_permanent_deletion(object, done.error().hint));
    confirmation().object = object;
  }
}

// Waits for an election. After that error, the command has not begun.
Result<json> start_on_leader(const ApiClient& api, const admin::CommandRequest& request) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(15);
  for (;; std::this_thread::sleep_for(Timeout(100))) {
    if (has_got_sigint) return fail(ErrorCode::kCanceled, "the command was interrupted");
    api.if_stopped = IfStopped::kStart;  // A leader that hands over exits.
    Result<json> response = api.post_admin("/commands", request);
    if (response || std::chrono::steady_clock::now() > deadline) return response;
    const std::string& message = response.error().message;
    if (!message.starts_with(election::kNoLeaderMessage)) return response;
  }
}

}  // namespace

Action prepare_action(const Command& command, AdminAction action) {
  add_context_option(command);
  return [=] { return run_admin_action(command.project_variable(), action); };
}

std::string selected_project(const ApiClient& api) {
  const char* const variable = std::getenv("HELIUM_PROJECT");
  return variable != nullptr && *variable != '\0' ? variable : api.is_remote() ? api.default_project() : "";
}

Status call_command(const ApiClient& api, const admin::CommandRequest& request) {
  if (parse_json(json_text(request.arguments)) != request.arguments)
    return fail(ErrorCode::kInvalid, "an argument is not valid UTF-8, or is not a finite number");
  constexpr int kPollsAfterInterrupt = 8;
  const InterruptScope interruptible;
  Result<json> response = start_on_leader(api, request);
  if (!response) return fail(response.error());
  for (int interrupts = 0; response;) {
    const auto progress = response->get<admin::CommandProgress>();
    for (const admin::PrintedText& each : progress.output) {
      print_to(each.is_result ? stdout : stderr, "{}", each.text);
      std::fflush(stdout);
    }
    if (progress.has_ended)
      return progress.error ? fail(ErrorCode::kInvalid, *progress.error, progress.hint) : Status();
    interrupts += has_got_sigint;
    if (interrupts > kPollsAfterInterrupt)
      return fail(ErrorCode::kCanceled,
                  "the command was interrupted, but the server finishes the step or change that it has begun, if any");
    response = api.post_admin("/commands/" + progress.id, {{"interrupt", interrupts > 0}});
  }
  return fail(ErrorCode::kTimeout, "could not follow the command: " + response.error().message,
              "It may have taken effect. Check that before you repeat it.");
}

}  // namespace helium::cli
