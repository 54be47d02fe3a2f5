#include "control/clients/membership_host.h"

#include <fmt/format.h>
#include <signal.h>

#include <chrono>
#include <memory>
#include <thread>

#include "common/base/check.h"
#include "common/base/failpoint.h"
#include "common/base/text/json.h"
#include "common/base/threads/mutex.h"
#include "common/http/client.h"
#include "common/state/notice.h"
#include "common/wire/membership_json.h"
#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

using nlohmann::json;
using walclient::MembershipChange;
using Clock = std::chrono::steady_clock;

constexpr Timeout kResponseTimeout = std::chrono::seconds(2);
constexpr Timeout kCatchUpTimeout = std::chrono::seconds(60);
constexpr auto kLastMemberGrace = std::chrono::milliseconds(50);
constexpr auto kNoProgressTimeout = std::chrono::seconds(60);
constexpr size_t kOutstandingMax = 2;  // The limit on pending requests to one safekeeper.

struct Call {
  HostPort server;
  std::string method, path, body;
  Timeout timeout = kResponseTimeout;

  Result<std::string> send() const { return http::expect_ok(http::request(server, method, path, body, timeout)); }
};

struct Response {
  uint64_t from = 0;
  Result<std::string> body = fail(ErrorCode::kInternal, "");
  bool is_delete = false;
};

// Collects the safekeepers' responses from the request threads, which share ownership of it. A response that arrives
// too late for its round of requests is handled in a later round.
struct Mailbox {
  Mutex mutex;
  CondVar arrived;
  std::vector<Response> responses GUARDED_BY(mutex);
  std::map<uint64_t, size_t> outstanding GUARDED_BY(mutex);  // The number of pending requests, by safekeeper id.
};

class MembershipChangeRunner {
 public:
  MembershipChangeRunner(const state::ClusterConfig& config, const TenantId& tenant,
                         const state::TimelineConfig& timeline, MembershipChange::Config request,
                         const std::function<void(const std::string&)>& report_progress)
      : config_(config),
        id_{tenant, timeline.id},
        timeline_(timeline),
        change_(std::move(request)),
        report_progress_(report_progress) {}

  Result<wire::Membership> run(const std::stop_token& stop) {
    auto last_progress = Clock::now();
    std::string seen;
    while (!change_.is_finished()) {
      if (stop.stop_requested()) return fail(ErrorCode::kClosed, "the membership change was canceled");
      HELIUM_TRY(state::check_not_interrupted());
      run_round();
      change_.advance();
      const std::string now = describe();
      if (now != seen) {
        last_progress = Clock::now();
        report();
      } else if (!change_.is_finished()) {
        if (Clock::now() - last_progress > kNoProgressTimeout) {
          return fail(ErrorCode::kTimeout, describe_stall(),
                      "No data is lost, and commits continue. Start the safekeepers that do not respond, and run the "
                      "same command again.");
        }
        pause();
      }
      seen = now;
    }
    if (change_.state() == MembershipChange::State::kFailed) return fail(ErrorCode::kInvalid, change_.error());
    return *change_.newest();
  }

 private:
  // -- One round of requests --
  void run_round() {
    size_t sent_count = 0;
    for (const MembershipChange::Request& request : change_.requests()) {
      {
        const MutexLock lock(mailbox_->mutex);
        size_t& outstanding = mailbox_->outstanding[request.to.id];
        if (outstanding >= kOutstandingMax) continue;
        ++outstanding;
      }
      ++sent_count;
      std::thread sender(perform, mailbox_, calls_for(request), request.to.id);
      if (failpoint_is_set(Failpoint::kChangeDiesAfterMessages)) {
        sender.join();
        hit_failpoint(Failpoint::kChangeDiesAfterMessages);
      } else {
        sender.detach();
      }
    }
    MutexLock lock(mailbox_->mutex);
    const auto has = [&](size_t count) REQUIRES(mailbox_->mutex) { return mailbox_->responses.size() >= count; };
    mailbox_->arrived.wait_for(lock, kResponseTimeout,
                               [&]() REQUIRES(mailbox_->mutex) { return has(sent_count) || has(sent_count / 2 + 1); });
    mailbox_->arrived.wait_for(lock, kLastMemberGrace, [&]() REQUIRES(mailbox_->mutex) { return has(sent_count); });
    lock.unlock();
    process_responses();
  }

  void process_responses() {
    std::vector<Response> responses;
    {
      const MutexLock lock(mailbox_->mutex);
      responses.swap(mailbox_->responses);
    }
    for (const Response& response : responses) {
      if (!response.body) {
        if (response.body.error().code == ErrorCode::kNotFound && !response.is_delete)
          change_.on_missing(response.from);
        if (response.body.error().code == ErrorCode::kNotFound && response.is_delete) change_.on_deleted(response.from);
        last_errors_[response.from] = response.body.error().full_text();
      } else if (response.is_delete) {
        change_.on_deleted(response.from);
      } else if (const auto reply = wire::decode_membership_reply_json(*response.body)) {
        last_errors_.erase(response.from);
        change_.on_reply(response.from, *reply);
      } else {
        last_errors_[response.from] = reply.error().message;
      }
    }
  }

  // Sends the calls in order, and delivers the response to the last one.
  static void perform(const std::shared_ptr<Mailbox>& mailbox, const std::vector<Call>& calls, uint64_t to) {
    Response response{.from = to, .is_delete = calls.back().method == "DELETE"};
    for (const Call& call : calls) response.body = call.send();
    const MutexLock lock(mailbox->mutex);
    mailbox->responses.push_back(std::move(response));
    --mailbox->outstanding[to];
    mailbox->arrived.notify_all();
  }

  // -- Mapping messages to HTTP --
  std::vector<Call> calls_for(const MembershipChange::Request& request) const {
    const state::SafekeeperConfig* known = config_.find_safekeeper(request.to.id);
    const HostPort server =
        known ? config_.direct_address(*known).http() : HostPort{request.to.host, request.to.http_port};
    const std::string path = timeline_path(id_);
    const Call query{server, "GET", path + "/membership"};
    if (const auto* prepare = std::get_if<wire::PrepareRequest>(&request.message))
      return {Call{server, "POST", path + "/membership/prepare", wire::encode_json(*prepare)}};
    if (const auto* accept = std::get_if<wire::AcceptRequest>(&request.message))
      return {Call{server, "POST", path + "/membership/accept", wire::encode_json(*accept)}};
    if (const auto* fill = std::get_if<wire::FillRequest>(&request.message))
      return {Call{server, "POST", path + "/membership/fill", wire::encode_json(*fill)}};
    if (const auto* create = std::get_if<MembershipChange::Create>(&request.message))
      return {Call{server, "POST", "/v1/tenant/timeline", create_body(create->request)}};
    if (const auto* remove = std::get_if<MembershipChange::Delete>(&request.message))
      return {Call{server, "DELETE", fmt::format("{}?generation={}", path, remove->generation)}};
    // The response to a catch-up request lacks the membership that MembershipChange expects, so a query follows it.
    if (const auto* catch_up = std::get_if<MembershipChange::CatchUp>(&request.message))
      return {Call{server, "POST", path + "/catch_up", catch_up_body(*catch_up), kCatchUpTimeout}, query};
    CHECK(std::holds_alternative<MembershipChange::GetState>(request.message));
    return {query};
  }
  std::string create_body(const wire::AcceptRequest& request) const {
    json body = parse_json(wire::encode_json(request));
    body["tenant_id"] = to_string(id_.tenant);
    body["timeline_id"] = to_string(id_.timeline);
    body["pg_version"] = timeline_.pg_version;
    body["system_id"] = timeline_.system_id;
    body["start_lsn"] = to_string(timeline_.start_lsn);
    return body.dump();
  }
  std::string catch_up_body(const MembershipChange::CatchUp& request) const {
    return json{{"peer", to_string(HostPort{auth::safekeeper_host(request.donor.id, request.donor.host),
                                            request.donor.pg_port})},
                {"generation", request.generation},
                {"log_term", request.log_term},
                {"term_history", request.history},
                {"upto_lsn", to_string(request.upto_lsn)}}
        .dump();
  }

  // -- Progress and error messages --
  std::string describe() const {
    const wire::Membership* membership = change_.newest();
    return fmt::format("{} {} {}", to_string(change_.state()), membership ? wire::to_string(*membership) : "",
                       to_string(change_.progress().flush_lsn));
  }
  void report() {
    const auto progress = change_.progress();
    std::string line = to_string(change_.state());
    if (change_.state() == MembershipChange::State::kFilling && progress.target_lsn.is_valid()) {
      line += fmt::format(": {} of {}", to_string(progress.flush_lsn), to_string(progress.target_lsn));
    }
    if (const wire::Membership* membership = change_.newest())
      line += fmt::format(" ({})", wire::to_string(*membership));
    if (line != reported_) report_progress_(line);
    reported_ = line;
  }
  std::string describe_stall() const {
    std::string text = fmt::format("the membership change made no progress for {} s while {}: {}",
                                   kNoProgressTimeout.count(), to_string(change_.state()), change_.describe_status());
    for (const auto& [id, error] : last_errors_) text += fmt::format("; safekeeper {}: {}", id, error);
    return text;
  }
  void pause() const {
    const auto shortest = change_.was_outbid() ? 50 : 10;
    std::this_thread::sleep_for(std::chrono::milliseconds(shortest + random_u64() % (change_.was_outbid() ? 250 : 40)));
  }

  const state::ClusterConfig& config_;
  const TenantTimelineId id_;
  const state::TimelineConfig& timeline_;
  MembershipChange change_;
  const std::function<void(const std::string&)>& report_progress_;
  std::shared_ptr<Mailbox> mailbox_ = std::make_shared<Mailbox>();
  std::map<uint64_t, std::string> last_errors_;
  std::string reported_;
};

}  // namespace

std::vector<wire::Member> known_members(const state::ClusterConfig& config) {
  std::vector<uint64_t> ids;
  for (const state::SafekeeperConfig& each : config.safekeepers) ids.push_back(each.id);
  return config.as_members(ids);
}

Result<wire::Membership> run_membership_change(const state::ClusterConfig& config, const TenantId& tenant,
                                               const state::TimelineConfig& timeline, MembershipChange::Config request,
                                               const std::function<void(const std::string&)>& report_progress,
                                               std::stop_token stop) {
  return MembershipChangeRunner(config, tenant, timeline, std::move(request), report_progress).run(stop);
}

}  // namespace helium::clients
