#include "node/supervisor/reporter.h"

#include <algorithm>

#include "common/auth/credentials.h"
#include "common/base/log.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/io/durable_file.h"
#include "node/daemons/node_orders.h"
#include "node/daemons/periodic_request.h"

namespace helium::supervisor {

using namespace std::chrono_literals;

// applied_digest_ starts empty, so the first response has orders. Applying them again repairs damaged files.
Reporter::Reporter(state::ClusterDir cluster, std::function<node::NodeReport()> make_report)
    : make_report_(std::move(make_report)), cluster_(std::move(cluster)) {
  task_ = {0ms, PeriodicTask::FirstRun::kImmediately, [this] {
             apply_replies();
             const bool has_config = cluster_.refresh().has_value();
             describe_own_files();
             if (has_config) follow_control_nodes();
             MutexLock lock(mutex_);
             changed_.wait_for(lock, 500ms, [&]() REQUIRES(mutex_) { return !replies_.empty(); });
           }};
}

void Reporter::follow_control_nodes() {
  const std::vector<HostPort> addresses = cluster_.config.control_addresses();
  const MutexLock lock(mutex_);
  control_nodes_ = {addresses.begin(), addresses.end()};
  for (const HostPort& control : addresses) {
    if (finished_rounds_.contains(control)) continue;
    Result<std::thread> thread = start_thread([this, control] { report_repeatedly(control); });
    if (!thread) continue;
    finished_rounds_[control] = 0;
    thread->detach();
  }
}

void Reporter::report_repeatedly(const HostPort& control) {
  MutexLock lock(mutex_);
  while (control_nodes_.contains(control)) {
    const uint64_t round = requested_round_;
    const auto next_report = std::chrono::steady_clock::now() + 1s;
    lock.unlock();
    Result<node::ReportResponse> response = report_to(control);
    lock.lock();
    std::erase_if(replies_, [&](const Reply& each) { return each.control == control; });
    replies_.push_back({control, round, std::move(response)});
    changed_.notify_all();
    changed_.wait_until(lock, next_report, [&]() REQUIRES(mutex_) { return requested_round_ > round; });
  }
  finished_rounds_.erase(control);
  errors_.erase(control);
}

Result<node::ReportResponse> Reporter::report_to(const HostPort& control) const {
  node::NodeReport report = make_report_();
  {
    const MutexLock lock(mutex_);
    report.node = own_files_.node;
    report.orders_digest = own_files_.orders_digest;
    report.key = own_files_.key;
    report.next_key = own_files_.next_key;
  }
  HELIUM_ASSIGN(const std::string body,
                node::post_periodic_request(control, "/v1/node/report", node::encode_message(report), 2s));
  return node::decode_message<node::ReportResponse>(body);
}

void Reporter::describe_own_files() {
  node::NodeReport described;
  described.node = cluster_.config.own_node;
  described.orders_digest = applied_digest_;
  const Status renewed = renewal_.describe(cluster_, described);
  const std::string error = renewed ? "" : renewed.error().message;
  if (std::exchange(renewal_error_, error) != error && !renewed)
    log::warn("could not renew the node's key, retrying", {{"error", renewed.error()}});
  const MutexLock lock(mutex_);
  own_files_ = std::move(described);
}

void Reporter::apply_replies() {
  MutexLock lock(mutex_);
  for (const Reply& reply : std::exchange(replies_, {})) {
    lock.unlock();
    const Status applied = reply.response ? apply(*reply.response) : fail(reply.response.error());
    lock.lock();
    own_files_.orders_digest = applied_digest_;
    if (!finished_rounds_.contains(reply.control)) continue;  // That node has left the configuration.
    if (!applied && errors_[reply.control].empty())
      log::info("could not report to a control node, retrying", {{"error", applied.error()}});
    errors_[reply.control] = applied ? "" : applied.error().message;
    finished_rounds_[reply.control] = reply.round;
    changed_.notify_all();
  }
}

Status Reporter::apply(const node::ReportResponse& response) {
  HELIUM_TRY(node::set_removed(cluster_, response.is_removed));
  HELIUM_TRY(node::check_not_removed(cluster_));
  if (!response.accepted_key.empty()) HELIUM_TRY(renewal_.switch_to(cluster_, response.accepted_key));
  // The reports that were sent while the orders were being saved have received the same ones again.
  if (response.orders.digest.empty() || response.orders.digest == applied_digest_) return {};
  std::string applied = response.orders.digest;
  if (!cluster_.config.runs_role(state::NodeRole::kControl)) {
    HELIUM_TRY(node::apply_orders(cluster_, response.orders));
    HELIUM_ASSIGN(const node::NodeOrders saved, node::read_applied_orders(cluster_));
    applied = saved.digest;
  } else {
    // A control node gets the same content through its state, and confirms the orders when that is in effect.
    HELIUM_TRY(cluster_.refresh());
    HELIUM_ASSIGN(const state::ClusterConfig ordered, state::decode_config(response.orders.config));
    HELIUM_ASSIGN(const auth::Keyring keys, state::read_keys(cluster_));
    if (cluster_.config.revision < ordered.revision) return {};
    if (read_text_file(cluster_.store_key_file()).value_or("") != response.orders.store_key) return {};
    for (const auto& [name, text] : response.orders.credentials) {
      HELIUM_ASSIGN(const auth::Credentials credentials, auth::decode_credentials(text));
      const std::optional<auth::Claims> claims = auth::unverified_claims(credentials.token);
      if (!claims || auth::encode_credentials(keys.credentials_for(*claims)) != text) return {};
    }
    HELIUM_TRY(state::follow_keyring(cluster_, keys));
  }
  applied_digest_ = applied;
  return {};
}

std::string Reporter::last_error() const {
  const MutexLock lock(mutex_);
  if (errors_.empty()) return "no report has been sent yet";
  return std::ranges::any_of(errors_, [](const auto& each) { return each.second.empty(); }) ? ""
                                                                                            : errors_.begin()->second;
}

void Reporter::report_now(Timeout timeout) {
  MutexLock lock(mutex_);
  const uint64_t round = ++requested_round_;
  changed_.notify_all();
  changed_.wait_for(lock, timeout, [&]() REQUIRES(mutex_) {
    return std::ranges::all_of(finished_rounds_, [&](const auto& each) { return each.second >= round; });
  });
}

}  // namespace helium::supervisor
