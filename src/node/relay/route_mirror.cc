#include "node/relay/route_mirror.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <thread>
#include <vector>
#include <utility>

#include "common/base/log.h"
#include "common/base/threads/for_each.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/io/durable_file.h"
#include "common/wire/relay/relay.h"
#include "common/wire/route.h"
#include "node/daemons/periodic_request.h"

namespace helium::relay {
namespace {

constexpr Timeout kFeedTimeout{3000};  // The leader responds after a second if nothing changes.
constexpr Timeout kFeedRetryDelay{200};
constexpr Timeout kCatchUpTimeout{1000};
// For more routes than this, one sync of the file system is faster than a sync of each file.
constexpr size_t kRoutesSyncedSingly = 200;
// The leader excludes a node that confirms no routes for five seconds, and 200 consecutive syncs can take longer.
constexpr size_t kConcurrentRouteSyncs = 64;
constexpr std::string_view kTemporaryPrefix = ".received";

}  // namespace

RouteMirror::RouteMirror(std::filesystem::path dir, const KnownNodes& nodes, OnRoute on_route, OnLeader on_leader)
    : dir_(std::move(dir)), nodes_(nodes), on_route_(std::move(on_route)), on_leader_(std::move(on_leader)) {
  for (const state::NodeConfig& each : nodes_.with_role(state::NodeRole::kControl)) {
    if (leader_ == 0 || each.id == nodes_.own()) leader_ = each.id;
  }
  task_ = {Timeout(1), PeriodicTask::FirstRun::kImmediately, [this] { is_connected_ ? follow() : find_leader(); }};
}

Result<std::string> RouteMirror::read(const std::string& id) const { return read_text_file(dir_ / (id + ".json")); }

Result<node::RoutesResponse> RouteMirror::request(state::NodeId control, const node::RoutesRequest& request,
                                                  Timeout timeout) const {
  const std::optional<state::NodeConfig> server = nodes_.find(control);
  if (!server) return fail(ErrorCode::kUnavailable, "the control node has been removed");
  HELIUM_ASSIGN(const std::string body, node::post_periodic_request(nodes_.control_address(*server), node::kRoutesPath,
                                                                    node::encode_message(request), timeout));
  return node::decode_message<node::RoutesResponse>(body);
}

std::string RouteMirror::read_publisher() const { return read_text_file(dir_ / node::kPublisherFile).value_or(""); }

// Asks all control nodes at the same time, so that one which is down delays nothing. A node gets no further
// request before it has responded, because more TLS handshakes would keep an overloaded leader from recovering.
void RouteMirror::find_leader() {
  const std::vector<state::NodeConfig> control_nodes = nodes_.with_role(state::NodeRole::kControl);
  MutexLock lock(mutex_);
  for (const state::NodeConfig& each : control_nodes) {
    if (awaited_.contains(each.id)) continue;
    Result<std::thread> thread = start_thread([this, id = each.id] {
      const bool is_leader = request(id, {.feed = "", .is_probe = true}, kFeedTimeout).has_value();
      const MutexLock response_lock(mutex_);
      awaited_.erase(id);
      if (!is_leader || is_connected_) return;
      leader_ = id;
      on_leader_(id);
      is_connected_ = true;
      changed_.notify_all();
    });
    if (!thread) continue;
    awaited_.insert(each.id);
    thread->detach();
  }
  changed_.wait_for(lock, kFeedRetryDelay, [this] { return is_connected_.load(); });
}

void RouteMirror::follow() {
  MutexLock lock(mutex_);
  const node::RoutesRequest applied = applied_;
  lock.unlock();
  const std::string publisher = read_publisher();
  const Result<node::RoutesResponse> changes = request(leader_, applied, kFeedTimeout);
  if (!changes) {
    log::info("could not get routes from the control plane, retrying", {{"error", changes.error()}});
    is_connected_ = false;
    return std::this_thread::sleep_for(kFeedRetryDelay);
  }
  if (changes->feed != applied.feed) listed_.emplace();
  const Status stored = apply(*changes, leader_ == nodes_.own(), publisher);
  const std::string error = stored ? "" : stored.error().message;
  if (std::exchange(last_error_, error) != error && !stored && stored.error().code != ErrorCode::kUnavailable)
    log::warn("could not store routes, retrying", {{"error", stored.error()}});
  lock.lock();
  // After a failed start of a list, the old position must not be used again, because some files have changed.
  if (stored)
    applied_ = {changes->feed, changes->position, changes->has_more};
  else if (changes->feed != applied.feed)
    applied_ = {};
  changed_.notify_all();
  lock.unlock();
  if (!stored) std::this_thread::sleep_for(kFeedRetryDelay);
}

Status RouteMirror::apply(const node::RoutesResponse& changes, bool is_own_feed, const std::string& publisher) {
  HELIUM_ASSIGN(const Fd dir, open_file(dir_, O_RDONLY | O_DIRECTORY));
  if (!is_own_feed && (::flock(dir.get(), LOCK_SH | LOCK_NB) != 0 || read_publisher() != publisher))
    return fail(ErrorCode::kUnavailable, "this node has become the leader");
  const bool syncs_singly = changes.routes.size() <= kRoutesSyncedSingly;
  std::vector<const std::string*> ids;
  for (const auto& [id, text] : changes.routes) {
    if (!wire::is_file_name(id)) return fail(ErrorCode::kCorrupt, "the id of a route is malformed");
    if (listed_) listed_->insert(id);
    ids.push_back(&id);
  }
  HELIUM_TRY(for_each_concurrently(ids.size(), syncs_singly ? kConcurrentRouteSyncs : 1, [&](size_t i) -> Status {
    const std::string &id = *ids[i], &text = changes.routes.at(id);
    if (!is_own_feed && read(id).value_or("") != text) {
      HELIUM_TRY(store(id, text, dir_ / fmt::format("{}{}", kTemporaryPrefix, i), syncs_singly));
    } else if (syncs_singly) {
      if (const Result<Fd> file = open_file(dir_ / (id + ".json"), O_RDONLY)) fdatasync_or_die(*file, "a route");
    }
    on_route_(id, wire::parse_route(text).value_or(wire::Route()).node);
    return {};
  }));
  const bool ends_list = listed_ && !changes.has_more;
  if (ends_list && !is_own_feed) remove_unlisted();
  if (changes.routes.empty() && !ends_list) return {};
  if (!syncs_singly && ::syncfs(dir.get()) != 0) return fail_errno("sync the routes", errno);
  fsync_or_die(dir, "the directory of routes");
  if (ends_list) listed_.reset();
  return {};
}

Status RouteMirror::store(const std::string& id, const std::string& text, const std::filesystem::path& temporary,
                          bool should_sync) const {
  const std::filesystem::path file = dir_ / (id + ".json");
  if (text.empty())
    return ::unlink(file.c_str()) == 0 || errno == ENOENT ? Status() : fail_errno("remove a route", errno);
  HELIUM_ASSIGN(const Fd out, open_file(temporary, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  ::fchmod(out.get(), 0644);  // The proxy reads it after it has dropped root privileges.
  HELIUM_TRY(pwrite_all(out, as_bytes(text), 0));
  if (should_sync) fdatasync_or_die(out, "a route");
  return ::rename(temporary.c_str(), file.c_str()) == 0 ? Status() : fail_errno("rename a route", errno);
}

void RouteMirror::remove_unlisted() {
  std::error_code error;
  for (std::filesystem::directory_iterator entry(dir_, error), end; !error && entry != end; entry.increment(error)) {
    if (entry->path().filename().native().starts_with(kTemporaryPrefix)) ::unlink(entry->path().c_str());
    if (entry->path().extension() != ".json" || listed_->contains(entry->path().stem())) continue;
    ::unlink(entry->path().c_str());
    on_route_(entry->path().stem(), 0);
  }
}

void RouteMirror::catch_up() {
  if (leader_ == nodes_.own() || !is_connected_) return;
  const auto deadline = std::chrono::steady_clock::now() + kCatchUpTimeout;
  MutexLock lock(mutex_);
  for (const uint64_t needed = probes_started_ + 1; probes_finished_ < needed;) {
    if (probes_started_ > probes_finished_) {
      if (changed_.wait_until(lock, deadline) == std::cv_status::timeout) return;
      continue;
    }
    ++probes_started_;
    lock.unlock();
    const Result<node::RoutesResponse> latest = request(leader_, {.feed = "", .is_probe = true}, kCatchUpTimeout);
    lock.lock();
    probed_ = latest.value_or(node::RoutesResponse());
    ++probes_finished_;
    changed_.notify_all();
  }
  const node::RoutesResponse wanted = probed_;
  changed_.wait_until(lock, deadline, [&]() REQUIRES(mutex_) {
    return wanted.feed.empty() || (applied_.feed == wanted.feed && applied_.position >= wanted.position);
  });
}

}  // namespace helium::relay
