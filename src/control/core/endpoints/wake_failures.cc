#include "control/core/endpoints/wake_failures.h"

#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "common/base/threads/mutex.h"

namespace helium::control {
namespace {

constexpr state::UnixMillis kWakeFailureLifetimeMs = 180'000;

struct WakeFailure {
  state::UnixMillis at = 0;
  bool is_repeated = false;
};
HELIUM_FIELDS(WakeFailure, at, is_repeated)

Mutex agent_exits_mutex;
placement::AgentExits agent_exits GUARDED_BY(agent_exits_mutex);

placement::Millis to_millis(std::chrono::steady_clock::time_point time) {
  return std::chrono::duration_cast<placement::Millis>(time.time_since_epoch());
}

}  // namespace

void record_wake(const state::Cluster& cluster, const state::Endpoint& endpoint, bool has_succeeded) {
  const auto last = load_document<WakeFailure>(cluster, kWakeFailureKind, endpoint.name).value_or(WakeFailure());
  const state::UnixMillis now = state::unix_millis();
  if (has_succeeded ? last.at == 0 : now - last.at < 10'000) return;
  const WakeFailure failure{now, now - last.at < kWakeFailureLifetimeMs};
  (void)cluster.state().put(
      {{kWakeFailureKind, endpoint.name, to_string(endpoint.tenant), has_succeeded ? "" : json_text(failure)}});
}

std::vector<std::string> find_failing_wakes(const state::Cluster& cluster) {
  std::vector<std::string> names;
  for (const state::Document& each :
       cluster.state().list_all(kWakeFailureKind).value_or(std::vector<state::Document>())) {
    const auto failure = decode_document<WakeFailure>(kWakeFailureKind, each.body);
    if (failure && failure->is_repeated && state::unix_millis() - failure->at < kWakeFailureLifetimeMs)
      names.push_back(each.id);
  }
  return names;
}

void record_start(state::NodeId node, const std::string& name, std::chrono::steady_clock::time_point began,
                  const Status& started) {
  const MutexLock lock(agent_exits_mutex);
  const placement::Millis now = to_millis(std::chrono::steady_clock::now());
  if (started)
    agent_exits.record_start(name, now);
  else if (started.error().code == ErrorCode::kInternal)
    agent_exits.record_exit({node, name}, to_millis(began), now);
}

std::map<placement::AgentExits::Key, placement::Millis> find_exiting_agents() {
  const MutexLock lock(agent_exits_mutex);
  return agent_exits.login_waits(to_millis(std::chrono::steady_clock::now()));
}

}  // namespace helium::control
