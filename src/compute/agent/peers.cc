#include "compute/agent/peers.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/auth/identity.h"
#include "common/base/threads/mutex.h"
#include "common/http/client.h"
#include "common/wire/membership_json.h"
#include "compute/agent/standby/relayed_peer.h"
#include "compute/agent/sandbox/gateway_client.h"
#include "common/http/socket_client.h"
#include "common/base/text/json.h"

namespace helium::agent {
namespace {

using nlohmann::json;

constexpr Timeout kPeerTimeout{2000};
constexpr Timeout kRemainingSafekeepersTimeout{300};  // Counted from the response that completes a majority.

// Sends a GET request. Returns an empty object if there is no valid response.
json get_json(const HostPort& api, const std::string& path, const auth::ClientToken& token) {
  json response =
      try_parse_json(http::expect_ok(http::request(token, api, "GET", path, "", kPeerTimeout)).value_or(""));
  return response.is_object() ? response : json::object();
}

Result<std::string> fetch_peer_status(const HostPort& api) {
  if (is_relayed(api)) return fetch_relayed_status(api, kPeerTimeout);
  if (is_sandboxed()) {
    HELIUM_ASSIGN(const Fd socket, connect_to_sandboxed_peer("agent", api, kPeerTimeout));
    return http::expect_ok(http::request_on(socket, "GET", "/v1/status", "", kPeerTimeout));
  }
  return http::expect_ok(
      http::request({.token = "", .server_uid = ::geteuid()}, api, "GET", "/v1/status", "", kPeerTimeout));
}

Lsn lsn_or_none(const json& value) {
  return value.is_string() ? parse_lsn(value.get<std::string>()).value_or(Lsn()) : Lsn();
}

}  // namespace

Peers::Peers(const EndpointSpec& spec)
    : timeline_(spec.timeline),
      pageserver_apis_(spec.pageserver_apis),
      primary_apis_(spec.primary_apis),
      standby_apis_(spec.standby_apis),
      members_(spec.safekeepers),
      generation_(spec.generation) {}

void Peers::set_pageserver_apis(std::vector<HostPort> apis) {
  const MutexLock lock(mutex_);
  pageserver_apis_ = std::move(apis);
}

std::vector<HostPort> Peers::pageserver_apis() const {
  const MutexLock lock(mutex_);
  return pageserver_apis_;
}

void Peers::set_primary_apis(std::vector<HostPort> apis) {
  const MutexLock lock(mutex_);
  primary_apis_ = std::move(apis);
}

std::optional<Peers::Primary> Peers::find_primary() const {
  MutexLock lock(mutex_);
  const std::vector<HostPort> apis = primary_apis_;
  lock.unlock();
  std::optional<Primary> found;
  uint64_t latest_term = 0;
  for (const HostPort& api : apis) {
    json status = try_parse_json(fetch_peer_status(api).value_or(""));
    if (!status.is_object()) continue;
    if (status["status"] != "running" || status["timeline_id"] != to_string(timeline_.timeline)) continue;
    if (!status["term"].is_number_unsigned() || !status["pg_port"].is_number_unsigned() ||
        !status["pid"].is_number_unsigned())
      continue;
    if (status["term"].get<uint64_t>() <= latest_term) continue;
    latest_term = status["term"].get<uint64_t>();
    const bool uses_socket = api.port == 0 || status["listens_on_tcp"] == false;
    found = Primary{{uses_socket ? "" : api.host, status["pg_port"].get<uint16_t>()},
                    lsn_or_none(status["lsn"]),
                    status["pid"].get<pid_t>(),
                    latest_term,
                    api};
  }
  return found;
}

void Peers::set_standby_apis(std::vector<HostPort> apis) {
  const MutexLock lock(mutex_);
  standby_apis_ = std::move(apis);
}

std::vector<HostPort> Peers::standby_apis() const {
  const MutexLock lock(mutex_);
  return standby_apis_;
}

std::optional<Peers::Feedback> Peers::fetch_feedback(const HostPort& api) const {
  const Result<std::string> text = fetch_peer_status(api);
  if (!text && text.error().code == ErrorCode::kTimeout) return std::nullopt;
  json status = try_parse_json(text.value_or(""));
  if (!status.is_object() || status["timeline_id"] != to_string(timeline_.timeline) || !status["standby"].is_object()) {
    return Feedback();
  }
  const auto number = [](const json& value) { return value.is_number_unsigned() ? value.get<uint64_t>() : 0; };
  return Feedback{number(status["standby"]["feedback_xmin"]), number(status["standby"]["feedback_term"])};
}

void Peers::poll_safekeepers() {
  MutexLock lock(mutex_);
  const std::vector<SafekeeperAddress> members = members_;
  std::erase_if(wal_service_.responding, [&](const Safekeeper& each) {
    return std::ranges::count(members, each.id, &SafekeeperAddress::id) == 0;
  });
  for (const SafekeeperAddress& member : members)
    if (being_polled_.insert(member.id).second) poll_threads_.submit([this, member] { poll_safekeeper(member); });
  const auto all_ended = [&]() REQUIRES(mutex_) { return being_polled_.empty(); };
  polled_.wait_for(lock, kPeerTimeout, [&]() REQUIRES(mutex_) {
    const auto has_responded = [&](const Safekeeper& each)
                                   REQUIRES(mutex_) { return !being_polled_.contains(each.id); };
    return all_ended() || 2 * std::ranges::count_if(wal_service_.responding, has_responded) > std::ssize(members);
  });
  polled_.wait_for(lock, kRemainingSafekeepersTimeout, all_ended);
}

void Peers::poll_safekeeper(const SafekeeperAddress& safekeeper) {
  const std::string path =
      fmt::format("/v1/tenant/{}/timeline/{}", to_string(timeline_.tenant), to_string(timeline_.timeline));
  json status = get_json(safekeeper.http, path, auth::own_client_token());
  if (status["filling"] != true)
    check_term_history(status["term_history"], lsn_or_none(status["commit_lsn"]),
                       fmt::format("safekeeper {}", safekeeper.id));
  const MutexLock lock(mutex_);
  being_polled_.erase(safekeeper.id);
  polled_.notify_all();
  std::vector<Safekeeper>& responding = wal_service_.responding;
  std::erase_if(responding, [&](const Safekeeper& each) { return each.id == safekeeper.id; });
  const Lsn start_lsn = lsn_or_none(status["start_lsn"]),
            commit_lsn = std::max(lsn_or_none(status["commit_lsn"]), start_lsn);
  if (!start_lsn.is_valid()) return;
  responding.push_back({safekeeper.id, safekeeper.wal, commit_lsn});
  std::ranges::sort(responding, [](const Safekeeper& a, const Safekeeper& b) {
    return a.commit_lsn != b.commit_lsn ? a.commit_lsn > b.commit_lsn : a.id < b.id;
  });
  wal_service_.start_lsn = start_lsn;
  wal_service_.commit_lsn = std::max(wal_service_.commit_lsn, commit_lsn);
  const Result<wire::Membership> membership = wire::decode_membership_json(status["membership"].dump());
  if (!membership || membership->generation <= generation_) return;
  generation_ = membership->generation;
  members_.clear();
  for (const wire::Member& each : membership->members) {
    const std::string host = auth::safekeeper_host(each.id, each.host);
    members_.push_back({each.id, {host, each.pg_port}, {host, each.http_port}});
  }
}

void Peers::advance_commit_lsn(Lsn commit_lsn) {
  const MutexLock lock(mutex_);
  wal_service_.commit_lsn = std::max(wal_service_.commit_lsn, commit_lsn);
}

void Peers::check_term_history(const json& entries, Lsn commit_lsn, const std::string& source) {
  if (!entries.is_array() || entries.empty()) return;
  TermHistory history;
  for (json entry : entries) {
    if (!entry.is_object() || !entry["term"].is_number_unsigned()) return;
    history.push_back({entry["term"].get<uint64_t>(), lsn_or_none(entry["lsn"])});
  }
  if (!is_valid_history(history)) return;
  history = cut_history(history, commit_lsn);
  const MutexLock lock(mutex_);
  if (!history_conflict_) return;
  if (!history_.empty() &&
      compare_histories(history_, history_end_lsn_, history, commit_lsn) == HistoryMatch::kDisagrees) {
    history_conflict_ =
        fail(ErrorCode::kExists,
             fmt::format("parts of storage were put back to an earlier state: {} has the term history {}, but this "
                         "replica has seen {}",
                         source, to_string(history), to_string(history_)),
             "Stop the endpoint, run 'helium doctor', and start it again.");
  } else if (commit_lsn > history_end_lsn_) {
    history_ = std::move(history);
    history_end_lsn_ = commit_lsn;
  }
}

Status Peers::check_histories_agree() const {
  const MutexLock lock(mutex_);
  return history_conflict_;
}

Peers::WalService Peers::wal_service() const {
  const MutexLock lock(mutex_);
  return wal_service_;
}

}  // namespace helium::agent
