#include "control/admin/dispatch.h"

#include <atomic>

#include "common/base/output.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "control/admin/commands.h"
#include "common/state/error_codes.h"
#include "common/base/failpoint.h"
#include "common/state/notice.h"

namespace helium::admin {
namespace {

using namespace std::chrono_literals;

template <typename... Parameters>
Status call_with(Status (*command)(state::Cluster&, Parameters...), state::Cluster& cluster,
                 const nlohmann::json& arguments) {
  if (arguments.contains(std::to_string(sizeof...(Parameters) + 1)))
    return fail(ErrorCode::kInvalid, "the server's release does not know all options of this command");
  return [&](std::decay_t<Parameters>... values) -> Status {
    try {
      [[maybe_unused]] int position = 0;
      (field_codec::Reader{arguments, true}(std::to_string(++position).c_str(), values), ...);
    } catch (const FieldError& error) {
      return fail(ErrorCode::kInvalid, fmt::format("the command's argument {}", error.what()));
    }
    return command(cluster, values...);
  }(std::decay_t<Parameters>()...);
}

Status call_by_name(state::Cluster& cluster, const CommandRequest& request) {
#define HELIUM_COMMAND(function) \
  if (request.name == #function) return call_with(function, cluster, request.arguments)
  HELIUM_COMMAND(create_tenant);
  HELIUM_COMMAND(list_tenants);
  HELIUM_COMMAND(set_default_tenant);
  HELIUM_COMMAND(create_timeline);
  HELIUM_COMMAND(branch_timeline);
  HELIUM_COMMAND(list_timelines);
  HELIUM_COMMAND(rebuild_timeline);
  HELIUM_COMMAND(delete_timeline);
  HELIUM_COMMAND(promote_timeline);
  HELIUM_COMMAND(set_timeline_archived);
  HELIUM_COMMAND(delete_tenant);
  HELIUM_COMMAND(set_tenant_attached);
  HELIUM_COMMAND(restore_timeline);
  HELIUM_COMMAND(configure_tenant);
  HELIUM_COMMAND(run_tenant_maintenance);
  HELIUM_COMMAND(show_lsn_at);
  HELIUM_COMMAND(show_sizes);
  HELIUM_COMMAND(evict_timeline);
  HELIUM_COMMAND(create_endpoint);
  HELIUM_COMMAND(set_endpoint);
  HELIUM_COMMAND(start_endpoint);
  HELIUM_COMMAND(start_all_endpoints);
  HELIUM_COMMAND(restart_endpoint);
  HELIUM_COMMAND(stop_endpoint);
  HELIUM_COMMAND(check_endpoint_is_in);
  HELIUM_COMMAND(endpoint_status);
  HELIUM_COMMAND(list_endpoints);
  HELIUM_COMMAND(verify_branch);
  HELIUM_COMMAND(drain_pageserver);
  HELIUM_COMMAND(migrate_tenant);
  HELIUM_COMMAND(drain_node);
  HELIUM_COMMAND(undrain_node);
  HELIUM_COMMAND(move_endpoint_to_node);
  HELIUM_COMMAND(remove_node);
  HELIUM_COMMAND(list_nodes);
  HELIUM_COMMAND(finalize_upgrade);
  HELIUM_COMMAND(print_join_token);
  HELIUM_COMMAND(revoke_join_tokens);
  HELIUM_COMMAND(rotate_keys);
  HELIUM_COMMAND(show_control_token);
  HELIUM_COMMAND(make_replica_token);
  HELIUM_COMMAND(revoke_replica);
  HELIUM_COMMAND(create_key);
  HELIUM_COMMAND(list_keys);
  HELIUM_COMMAND(revoke_key);
  HELIUM_COMMAND(print_console_link);
  HELIUM_COMMAND(list_users);
  HELIUM_COMMAND(invite_user);
  HELIUM_COMMAND(set_role);
  HELIUM_COMMAND(set_operator);
  HELIUM_COMMAND(remove_user);
  HELIUM_COMMAND(list_organizations);
  HELIUM_COMMAND(create_organization);
  HELIUM_COMMAND(move_project);
  HELIUM_COMMAND(show_sso);
  HELIUM_COMMAND(set_sso);
  HELIUM_COMMAND(disable_sso);
  HELIUM_COMMAND(confirm_restore);
  HELIUM_COMMAND(recover_timeline);
  HELIUM_COMMAND(adopt_timeline);
  HELIUM_COMMAND(print_connection_string);
  HELIUM_COMMAND(print_socket);
  HELIUM_COMMAND(configure_placement);
  HELIUM_COMMAND(isolate_cluster);
  HELIUM_COMMAND(store_settings);
  HELIUM_COMMAND(add_pageserver);
  HELIUM_COMMAND(remove_pageserver);
  HELIUM_COMMAND(add_safekeeper);
  HELIUM_COMMAND(replace_safekeeper);
  HELIUM_COMMAND(update_started_storage);
  HELIUM_COMMAND(finish_start);
  HELIUM_COMMAND(start_endpoints);
  HELIUM_COMMAND(register_import);
#undef HELIUM_COMMAND
  return fail(ErrorCode::kInvalid, "the server's release does not have this command");
}

constexpr size_t kRunningCommandsMax = 256;

struct StartedCommands {
  struct Command {
    CommandProgress progress;
    std::atomic<bool> is_interrupted = false;
    std::chrono::steady_clock::time_point awaited_at = std::chrono::steady_clock::now();
  };
  Mutex mutex;
  CondVar ended;
  std::map<std::string, Command> by_id GUARDED_BY(mutex);
} started_commands;

void run_started_command(state::Cluster& cluster, const CommandRequest& request, const std::string& id) {
  {
    const MutexLock lock(started_commands.mutex);
    state::interruption = &started_commands.by_id[id].is_interrupted;
  }
  failpoint_of_steps = Failpoint::kCommandDiesAtStep;
  const OutputScope capture([&](std::FILE* stream, std::string_view text) {
    const MutexLock lock(started_commands.mutex);
    started_commands.by_id[id].progress.output.push_back({stream == stdout, std::string(text)});
  });
  const Status done = catch_command_errors([&] { return call_by_name(cluster, request); });
  const MutexLock lock(started_commands.mutex);
  CommandProgress& progress = started_commands.by_id[id].progress;
  progress.has_ended = true;
  if (!done) std::tie(progress.error, progress.hint) = std::pair(done.error().description(), done.error().hint);
  started_commands.ended.notify_all();
}

}  // namespace

Status catch_command_errors(const std::function<Status()>& command) try {
  return command();
} catch (const std::filesystem::filesystem_error& error) {
  return fail(ErrorCode::kIo, fmt::format("could not access '{}': {}", error.path1().string(), error.code().message()));
} catch (const nlohmann::json::exception&) {
  // The exception's text is not shown, because a hostile agent can choose parts of it.
  return fail(ErrorCode::kCorrupt, "a daemon or an endpoint has sent a response with an unexpected format",
              "Check that it runs the same release as this command, and restart it.");
} catch (const std::exception& error) {
  return fail(ErrorCode::kInternal, error.what());
}

Result<CommandProgress> start_command(std::shared_ptr<state::Cluster> cluster, CommandRequest request) {
  const std::string id = hex(random_id_bytes());
  {
    const MutexLock lock(started_commands.mutex);
    size_t running = 0;
    std::erase_if(started_commands.by_id, [&](const auto& each) {
      running += !each.second.progress.has_ended;
      return each.second.progress.has_ended && std::chrono::steady_clock::now() - each.second.awaited_at > 1h;
    });
    if (running >= kRunningCommandsMax) return fail(kTooManyRequests, "too many commands are running");
    HELIUM_ASSIGN(std::thread thread, start_thread([cluster = std::move(cluster), request, id] {
                    run_started_command(*cluster, request, id);
                  }));
    thread.detach();
    started_commands.by_id[id].progress.id = id;
  }
  return wait_for_command(id);
}

Result<CommandProgress> wait_for_command(const std::string& id, bool interrupts) {
  MutexLock lock(started_commands.mutex);
  if (interrupts && started_commands.by_id.contains(id)) started_commands.by_id[id].is_interrupted = true;
  started_commands.ended.wait_for(lock, 200ms, [&]() REQUIRES(started_commands.mutex) {
    return !started_commands.by_id.contains(id) || started_commands.by_id[id].progress.has_ended;
  });
  const auto found = started_commands.by_id.find(id);
  if (found == started_commands.by_id.end())
    return fail(kObjectNotFound, "the control plane has restarted, or has another leader");
  found->second.awaited_at = std::chrono::steady_clock::now();
  CommandProgress progress = std::exchange(found->second.progress, {id});
  if (progress.has_ended) started_commands.by_id.erase(found);
  return progress;
}

}  // namespace helium::admin
