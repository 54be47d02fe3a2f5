#include "cli/remote/admin_command.h"

#include <thread>

#include "cli/prompt.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "control/admin/dispatch.h"
#include "control/core/admin_socket.h"
#include "control/records/documents.h"
#include "control/state/etcd/replica.h"
#include "node/daemons/leader/forwarding.h"

namespace helium::cli {
namespace {

Status run_admin_action(const CLI::App* command, AdminAction action) {
  HELIUM_ASSIGN(const ApiClient api, connect_to_selected_context());
  if (std::string* project = project_options()[command]; project != nullptr && project->empty())
    *project = selected_project(api);
  while (true) {
    const Status done = action.run(api);
    if (done || !done.error().message.starts_with(admin::kUnconfirmedDeletion)) return done;
    const std::string object = done.error().message.substr(admin::kUnconfirmedDeletion.size());
    if (confirmation().of_anything) return done;
    HELIUM_TRY(confirm_permanent_deletion(object, done.error().hint));
    confirmation().object = object;
  }
}

// Waits for an election. After those two errors, the command has not begun.
Result<nlohmann::json> start_on_leader(const ApiClient& api, const admin::CommandRequest& request) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(15);
  for (;; std::this_thread::sleep_for(Timeout(100))) {
    HELIUM_TRY(admin::check_not_interrupted());
    Result<nlohmann::json> response = api.post_admin("/commands", request);
    if (response || std::chrono::steady_clock::now() > deadline) return response;
    const std::string& message = response.error().message;
    if (!message.starts_with(node::kNoLeaderMessage) && message != control::kNoDaemonMessage) return response;
  }
}

}  // namespace

CLI::App* set_action(CommandLine& line, CLI::App* command, AdminAction action, void (*after_parsing)()) {
  add_context_option(command);
  return command->callback([=, &line] {
    if (after_parsing != nullptr) after_parsing();
    line.action = [=] { return run_admin_action(command, action); };
  });
}

std::string selected_project(const ApiClient& api) {
  const char* const variable = std::getenv("HELIUM_PROJECT");
  return variable != nullptr && *variable != '\0' ? variable : api.is_remote() ? api.default_project() : "";
}

Status call_command(const ApiClient& api, const admin::CommandRequest& request) {
  if (parse_json(control::json_text(request.arguments)) != request.arguments)
    return fail(ErrorCode::kInvalid, "an argument is not valid UTF-8, or is not a finite number");
  if (!api.is_remote()) {
    // Opening the cluster also reports an invalid edit of config.json, which the daemon ignores.
    HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
    if (!control::control_daemon_responds(cluster)) {
      if (!state::etcd::is_follower(cluster.dir())) return admin::run_command(cluster, request);
      HELIUM_TRY(control::wait_for_control_daemon(cluster));
    }
  }
  constexpr int kPollsAfterInterrupt = 8;
  const admin::InterruptScope interruptible;
  Result<nlohmann::json> response = start_on_leader(api, request);
  if (!response) return fail(response.error());
  for (int interrupts = 0; response;) {
    const auto progress = response->get<admin::CommandProgress>();
    for (const admin::PrintedText& each : progress.output) {
      print_to(each.is_result ? stdout : stderr, "{}", each.text);
      std::fflush(stdout);
    }
    if (progress.has_ended)
      return progress.error ? fail(ErrorCode::kInvalid, *progress.error, progress.hint) : Status();
    interrupts += !admin::check_not_interrupted();
    if (interrupts > kPollsAfterInterrupt)
      return fail(ErrorCode::kCanceled,
                  "the command was interrupted, but the server finishes the step or change that it has begun, if any");
    response = api.post_admin("/commands/" + progress.id, {{"interrupt", interrupts > 0}});
  }
  return fail(ErrorCode::kTimeout, "could not follow the command: " + response.error().message,
              "It may have taken effect. Check that before you repeat it.");
}

}  // namespace helium::cli
