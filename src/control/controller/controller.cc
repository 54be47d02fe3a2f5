#include "control/controller/controller.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "control/clients/placement/choice.h"
#include "control/clients/placement/missed_deletions.h"
#include "control/controller/moves.h"
#include "control/core/computes/assignments.h"
#include "control/election/election.h"
#include "control/election/leadership.h"
#include "control/nodes/partial_failures.h"

namespace helium::controller {
namespace {

using namespace std::chrono_literals;

constexpr size_t kRunningRequestsMax = 16;
constexpr placement::Millis kRequestInterval = 5s;  // A survey shows a request's effect within this time.
// A safekeeper is retired for ever, so several surveys must show its loss.
constexpr placement::Millis kLossConfirmationTime = 6s;
constexpr unsigned kRetrySecondsMax = 10;

// Stores which daemons should get no new timelines or tenants. A daemon whose health is unknown keeps its entries.
Status store_avoided_daemons(state::Cluster& cluster, const placement::ClusterView& view) {
  const clients::AvoidedDaemons before = clients::load_avoided_daemons(cluster);
  const auto select = [](const std::vector<placement::DaemonView>& daemons, const std::set<uint64_t>& previous,
                         bool only_down) {
    std::set<uint64_t> ids;
    for (const placement::DaemonView& each : daemons) {
      if (each.health.is_up() ? !only_down && !each.health.takes_work()
                              : each.health.is_down() || previous.contains(each.id))
        ids.insert(each.id);
    }
    return ids;
  };
  const clients::AvoidedDaemons after{select(view.safekeepers, before.safekeepers, false),
                                      select(view.pageservers, before.pageservers, false),
                                      select(view.safekeepers, before.down_safekeepers, true)};
  return after == before ? Status() : cluster.state().put({clients::avoided_daemons_document(after)});
}

void log_health_changes(const placement::PlacementStatus& before, const placement::PlacementStatus& after) {
  for (const placement::NodePlacement& node : after.nodes) {
    const auto previous = std::ranges::find(before.nodes, node.id, &placement::NodePlacement::id);
    if (previous != before.nodes.end() && previous->health != node.health)
      log::info("the health of a node has changed", {{"node", node.name}, {"health", node.health}});
  }
}

}  // namespace

void Controller::start_detection() {
  engine_.add_reconciler("failure detection", 200ms, std::bind_front(&Controller::detect, this));
}

void Controller::start() {
  engine_.add_reconciler("placement", 500ms, std::bind_front(&Controller::plan_and_act, this));
  engine_.add_reconciler("endpoints", 500ms, std::bind_front(&ComputeController::watch_nodes, &computes_));
  engine_.add_reconciler("safekeeper survey", 2s, std::bind_front(&Controller::survey, this));
  engine_.add_reconciler("storage cleanup", 2s, std::bind_front(&Controller::maintain, this));
}

placement::PlacementStatus Controller::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

void Controller::add_routes(http::Server& server) {
  server.route("GET", kOpinionsPath,
               [this](const http::Request&) { return http::Response{200, encode_opinions(detector().opinions())}; });
  restarts_.add_routes(server);
  server.route("GET", "/v1/placement", election::on_leader("placement", [this](const http::Request&) {
                 return http::Response{200, node::encode_message(status())};
               }));
}

placement::Detector Controller::detector() const {
  const MutexLock lock(mutex_);
  return detector_;
}

bool Controller::knows_better_leader() const {
  const MutexLock lock(mutex_);
  return is_unfit_to_lead_ || better_leader_.exists();
}

Status Controller::detect(state::Cluster& cluster) {
  HELIUM_ASSIGN(const Settings settings, load_settings(cluster));
  HELIUM_ASSIGN(const std::vector<state::NodeId> voters, ControlPeers::load_voters(cluster));
  {
    const MutexLock lock(mutex_);
    detector_.set_peers(voters);
    update_detector(detector_, cluster.config, reports_.latest(), policy_of(cluster.config, settings));
  }
  const nodes::RecentReports recent = reports_.recent();
  const nodes::ControlHealth control = nodes::check_control_nodes(cluster.config, recent);
  metrics_.publish_control_nodes(control);
  std::set<state::NodeId> candidates;
  for (const state::NodeId voter : voters) {
    if (!election::should_avoid_leading(cluster, voter)) candidates.insert(voter);
  }
  {
    // A node that reports and still counts as down has a disk that is full, very slow or broken. Failovers also need
    // the object store.
    const state::NodeId own = cluster.config.own_node;
    const MutexLock lock(mutex_);
    const auto can_lead = [&](state::NodeId id) {
      mutex_.assume_held();
      return detector_.health({placement::Subject::Kind::kNode, id}).is_up() &&
             !nodes::lacks_store_alone(cluster.config, recent, id) &&
             std::ranges::count(control.failed, cluster.config.find_node(id)->name) == 0;
    };
    const bool has_successor = std::ranges::any_of(candidates, can_lead);
    const bool do_most_work = control.working() > control.count / 2;
    if (election::has_won_election())
      better_leader_.check_opinions(detector_, has_successor && do_most_work, monotonic_now());
    is_unfit_to_lead_ = (detector_.health({placement::Subject::Kind::kNode, own}).is_down() ||
                         nodes::lacks_store_alone(cluster.config, recent, own)) &&
                        reports_.recent(2s).contains(own) && has_successor;
  }
  return peers_.poll(cluster, [this, candidates](state::NodeId node, placement::Millis requested_at,
                                                 std::vector<placement::Opinion> opinions) {
    const MutexLock lock(mutex_);
    detector_.receive_opinions(node, requested_at, opinions);
    // A handover for a node that will not lead would make the other nodes exchange the leadership without end.
    if (!candidates.contains(node) || !detector_.health({placement::Subject::Kind::kNode, node}).is_up())
      opinions.clear();
    better_leader_.compare(detector_, node, opinions, requested_at);
  });
}

Status Controller::StateReader::read(state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::shared_ptr<const Records> latest, cache.load(cluster));
  HELIUM_TRY(cluster.refresh());
  changed_tenants = watch.take_changes(cluster);
  has_changed = std::exchange(records, latest) != latest || !changed_tenants || !changed_tenants->empty();
  return {};
}

Status Controller::survey(state::Cluster& cluster) {
  HELIUM_TRY(survey_state_.read(cluster));
  const Listings listings =
      surveyor_.request_listings(cluster.config, daemons_up(detector(), placement::Subject::Kind::kSafekeeper));
  auto result = surveyor_.update(cluster.config, *survey_state_.records, survey_state_.changed_tenants, listings);
  const MutexLock lock(mutex_);
  survey_.swap(result);
  return {};
}

Status Controller::maintain(state::Cluster& cluster) {
  const placement::Detector health = detector();
  const std::set<uint64_t> down = clients::load_avoided_daemons(cluster).down_safekeepers;
  HELIUM_TRY(clients::resume_missed_deletions(cluster, [&](uint64_t id) {
    return !down.contains(id) && health.agreed({placement::Subject::Kind::kSafekeeper, id}).is_up();
  }));
  StateReader& stored = maintenance_state_;
  HELIUM_TRY(stored.read(cluster));
  const Status removed = stored.has_changed ? remove_outdated_records(cluster, *stored.records) : Status();
  if (!removed) stored.cache = {};  // The next run then sees a change, and retries.
  if (policy_of(cluster.config, stored.records->settings).is_manual) return removed;
  HELIUM_TRY(secondary_orders_.send(cluster, *stored.records, stored.has_changed,
                                    daemons_up(health, placement::Subject::Kind::kPageserver)));
  return removed;
}

Status Controller::plan_and_act(state::Cluster& cluster) {
  const MutexLock jobs_lock(jobs_mutex_);
  HELIUM_ASSIGN(const state::Revision revision, cluster.state().records().revision());
  // The survey is older than the state, so the copies of a timeline that has just been deleted do not count as lost.
  const std::shared_ptr<const Survey> survey = [&] {
    const MutexLock lock(mutex_);
    return survey_;
  }();
  HELIUM_TRY(plan_state_.read(cluster));

  placement::ClusterView daemons = view_daemons(cluster.config, *plan_state_.records, detector());
  const nodes::RecentReports reports = reports_.recent();
  for (placement::DaemonView& each : daemons.pageservers)
    each.lacks_store = nodes::lacks_store_alone(cluster.config, reports, each.node);
  (void)restarts_.mark_stopping_nodes(cluster, daemons);  // The next plan repeats it.
  const placement::Policy policy = policy_of(cluster.config, plan_state_.records->settings);
  const bool is_still_settled = settled_ && computes_.stuck_shards().empty() && !plan_state_.has_changed &&
                                settled_->survey == survey && settled_->policy == policy &&
                                placement::has_stayed_healthy(*view_, daemons);
  Status first_error = is_still_settled ? Status() : place_storage(cluster, daemons, policy, survey);

  placement::PlacementStatus status = storage_status_;
  status.revision = revision;
  for (size_t i = 0; i < status.nodes.size(); ++i) status.nodes[i].silent_ms = daemons.nodes[i].health.silence.count();
  keep_first_error(first_error, computes_.plan_and_act(cluster, daemons, policy, status));
  metrics_.publish(status);
  restarts_.publish(view_, status);
  const MutexLock lock(mutex_);
  log_health_changes(status_, status);
  status_ = std::move(status);
  return first_error;
}

Status Controller::place_storage(state::Cluster& cluster, const placement::ClusterView& daemons,
                                 const placement::Policy& policy, const std::shared_ptr<const Survey>& survey) {
  Records records = *plan_state_.records;
  // A state that was restored from several machines can have moves to daemons that no longer exist.
  if (policy.is_manual)
    std::erase_if(records.moves, [](const auto& each) { return each.first.shard.tenant.is_valid(); });
  std::set<TenantTimelineId> running;
  // This only sets the order of the moves, so a failed read must not prevent a failover.
  for (const state::Endpoint& each : control::running_endpoints(cluster).value_or(std::vector<state::Endpoint>()))
    running.insert({each.tenant, each.timeline});
  placement::ClusterView view = build_view(cluster.config, records, daemons, *survey, running);
  std::map<MoveKey, std::string> errors;
  const auto add_attempts = [&](std::optional<placement::MoveInProgress>& each) REQUIRES(jobs_mutex_) {
    const auto job = each ? stored_jobs_.find(key_of(each->move)) : stored_jobs_.end();
    if (job == stored_jobs_.end() || job->second->move != each->move) return;
    each->failed_attempts = job->second->failed_attempts;
    // Among many failovers, each is slow. Its target is suspect only while none of them finishes.
    each->age =
        monotonic_now() - std::max({job->second->began_at, failover_finished_at_, computes_.last_failover_at()});
    errors[job->first] = job->second->error;
  };
  for (placement::ShardView& each : view.shards) {
    add_attempts(each.in_progress);
    each.is_stuck = computes_.stuck_shards().contains({each.id, each.pageserver});
  }
  for (placement::TimelineView& each : view.timelines) add_attempts(each.in_progress);
  add_attempts(view.replacement);

  const placement::Millis now = monotonic_now();
  const placement::Plan plan = placement::plan(view, history_, now, policy);
  storage_status_ = describe_placement(cluster.config, view, plan, errors);
  metrics_.count_plan();
  for (const placement::Violation& each : plan.violations)
    if (each.rule == placement::Violation::Rule::kRepeatedFailover)
      history_.failovers.on_waiting(each.shard, now, policy);

  Status first_error = policy.is_manual ? Status() : store_avoided_daemons(cluster, view);
  const bool has_loss = !plan.moves.empty() && plan.moves[0].kind == placement::Move::Kind::kReplaceSafekeeper;
  loss_seen_at_ = has_loss ? std::optional(loss_seen_at_.value_or(now)) : std::nullopt;
  // Each commit waits for the cluster lock behind the failovers of endpoints, which in turn wait for their tenants.
  std::vector<std::vector<placement::Move>> commits;
  for (const placement::Move& move : plan.moves) {
    if (move.is_request() || (has_loss && now - *loss_seen_at_ < kLossConfirmationTime)) continue;
    if (move.kind == placement::Move::Kind::kSetSecondary && now - computes_.last_failover_at() < 2s) continue;
    if (commits.empty() || move.kind != placement::Move::Kind::kFailOver || commits.back()[0].kind != move.kind ||
        commits.back()[0].from != move.from)
      commits.emplace_back();
    commits.back().push_back(move);
  }
  for (const std::vector<placement::Move>& moves : commits) {
    const Status committed = commit(cluster, moves, policy);
    for (const placement::Move& move : moves)
      if (committed && move.is_stored()) records.moves[key_of(move)] = move;
    if (!committed && committed.error().code != ErrorCode::kExists && first_error) first_error = committed;
  }
  run_stored_moves(records);
  run_requests(plan, survey);

  const bool is_settled =
      first_error && storage_status_.is_settled && stored_jobs_.empty() && !history_.delays_any_move(now);
  settled_ = is_settled ? std::optional(SettledPlan{policy, survey}) : std::nullopt;

  view_ = std::make_shared<const placement::ClusterView>(std::move(view));
  return first_error;
}

Status Controller::commit(state::Cluster& cluster, const std::vector<placement::Move>& moves,
                          const placement::Policy& policy) {
  std::vector<std::string> descriptions;
  for (const placement::Move& move : moves) {
    // Stop the move that this one supersedes first, so that it cannot change the state afterwards.
    if (const auto job = stored_jobs_.find(key_of(move)); move.is_stored() && job != stored_jobs_.end())
      job->second->stop.request_stop();
    descriptions.push_back(describe_move(cluster.config, move));
  }
  HELIUM_TRY(commit_moves(cluster, moves));
  for (const std::string& each : descriptions) log::info("placement has changed", {{"move", each}});
  for (const placement::Move& move : moves) {
    history_.record(move, monotonic_now(), policy);
    if (!move.is_stored()) metrics_.count_move(move.kind, "finished");
  }
  return {};
}

void Controller::run_stored_moves(const Records& records) {
  for (auto each = stored_jobs_.begin(); each != stored_jobs_.end();) {
    Job& job = *each->second;
    if (!records.moves.contains(each->first)) job.stop.request_stop();
    // An abort waits until the change has stopped, which takes seconds. A failover waits for nothing.
    const bool must_wait = job.is_running && job.move.kind == placement::Move::Kind::kChangeMember;
    each = job.stop.stop_requested() && !must_wait ? stored_jobs_.erase(each) : std::next(each);
  }
  for (const auto& [key, move] : records.moves) {
    std::shared_ptr<Job>& job = stored_jobs_[key];
    if (job == nullptr) job = std::make_shared<Job>(Job{move});
    start_attempt(job, std::make_shared<const Survey>());
  }
}

void Controller::run_requests(const placement::Plan& plan, const std::shared_ptr<const Survey>& survey) {
  const placement::Millis now = monotonic_now();
  std::erase_if(request_jobs_,
                [&](const auto& each) { return !each.second->is_running && each.second->retry_at <= now; });
  auto running = static_cast<size_t>(
      std::ranges::count_if(request_jobs_, [](const auto& each) { return each.second->is_running; }));
  for (const placement::Move& move : plan.moves) {
    const RequestKey key(move.kind, key_of(move), move.from, move.to);
    if (!move.is_request() || running >= kRunningRequestsMax || request_jobs_.contains(key)) continue;
    ++running;
    start_attempt(request_jobs_[key] = std::make_shared<Job>(Job{move}), survey);
  }
}

void Controller::start_attempt(const std::shared_ptr<Job>& job, std::shared_ptr<const Survey> survey) {
  if (job->is_running || job->retry_at > monotonic_now()) return;
  job->is_running = true;
  // The planner limits the moves. A failover must not wait for attempts that hang on a dead node.
  engine_.queue().submit({"storage moves", SIZE_MAX, SIZE_MAX}, "",
                         [this, job, survey = std::move(survey)] { attempt(*job, *survey); });
}

void Controller::attempt(Job& job, const Survey& survey) {
  const placement::Move& move = job.move;
  const auto cluster = engine_.borrow_cluster();
  const Result<std::optional<wire::Membership>> performed =
      cluster ? perform_move(**cluster, move, survey, job.stop.get_token()) : fail(cluster.error());
  const MutexLock lock(jobs_mutex_);
  job.is_running = false;
  job.retry_at = monotonic_now() + kRequestInterval;
  if (job.stop.stop_requested()) return;
  Status done = performed ? Status() : fail(performed.error());
  if (done && move.is_stored()) done = finish_move(**cluster, move, *performed);
  metrics_.count_move(move.kind, done ? "finished" : "failed");
  const std::string description = cluster ? describe_move((*cluster)->config, move) : kind_name(move.kind);
  if (done) {
    if (move.kind == placement::Move::Kind::kFailOver) failover_finished_at_ = monotonic_now();
    if (move.is_stored()) log::info("a move has finished", {{"move", description}});
    job.stop.request_stop();
    return;
  }
  ++job.failed_attempts;
  if (move.is_stored())
    job.retry_at = monotonic_now() + std::chrono::seconds(std::min(job.failed_attempts, kRetrySecondsMax));
  if (std::exchange(job.error, done.error().description()) != done.error().description())
    log::info("a move failed and will be retried", {{"move", description}, {"error", done.error()}});
}

}  // namespace helium::controller
