#include "control/sim/endpoint_simulation.h"

#include <array>
#include <random>

#include "control/core/computes/assignment_protocol.h"
#include "node/endpoints/endpoint_machine.h"

namespace helium::control_sim {
namespace {

using control::Assignment;
using node::ComputeAction;
using node::ComputeOrder;
using state::NodeId;
using StepKind = node::EndpointStep::Kind;
using enum EndpointBug;

class EndpointSimulation {
 public:
  EndpointSimulation(uint32_t seed, EndpointBug bug) : random_(seed), bug_(bug) {}

  EndpointOutcome run() {
    for (int round = 0; round < 20 && outcome_.violation.empty(); ++round) run_leader_task();
    has_faults_ = false;
    for (Node& each : nodes_) each.is_cut_off = false;
    while (!delayed_.empty()) deliver_late_order();
    for (NodeId id = 1; id <= kNodes; ++id) require(watch(epoch(), id).has_value(), "a node refuses the leader");
    commit_on(stored().home);  // A fenced agent exits now.
    require(start(epoch()) && commit_on(stored().home), "the endpoint cannot commit after the faults");
    for (NodeId id = 1; id <= kNodes; ++id)
      require(id == stored().home || node(id).agent == 0, "an agent is left on another node");
    return outcome_;
  }

 private:
  static constexpr NodeId kNodes = 3;
  using Epoch = size_t;
  struct Stored {
    std::optional<Assignment> assignment;
    NodeId home = 1;
    uint64_t last_number = 0, moves = 0;
    bool has_run = false;
  };
  struct Leader {
    Stored replica;
    bool has_crashed = false, holds_lock = false;
  };
  struct Node {
    node::SavedAssignment saved;
    uint64_t credentials = 0, agent = 0;  // The start numbers in their tokens, or 0 if there are none.
    std::optional<uint64_t> files;        // The number of moves before the files were created.
    bool is_cut_off = false;
  };
  struct Message {
    NodeId to;
    ComputeOrder order;
    bool is_from_watch = false;
  };

  size_t below(size_t limit) { return random_() % limit; }
  bool fault(size_t one_in) { return has_faults_ && below(one_in) == 0; }
  NodeId random_node() { return static_cast<NodeId>(1 + below(kNodes)); }
  Node& node(NodeId id) { return nodes_[id - 1]; }
  Epoch epoch() const { return leaders_.size() - 1; }
  Stored& stored() { return leaders_.back().replica; }
  bool is_covered(NodeId id, uint64_t number) { return stored().assignment && stored().assignment->covers(id, number); }
  static std::unexpected<Error> failure() { return fail(ErrorCode::kUnavailable, ""); }
  void require(bool holds, const char* violation) {
    if (!holds && outcome_.violation.empty()) outcome_.violation = violation;
  }

  // -- Events that can happen between two calls of a leader --
  Status let_others_run(Epoch leader) {
    while (fault(2)) {
      const NodeId id = below(2) ? stored().home : random_node();
      const size_t event = below(20);
      if (event < 6)
        commit_on(id);
      else if (event < 10)
        wake(id);
      else if (event < 13)
        deliver_late_order();
      else if (event < 15)
        node(id).is_cut_off = below(3) == 0;
      else if (event < 16)
        node(id).agent = 0;
      else if (depth_ < 2)
        run_other_tasks(/*changes_leader=*/event < 18);
    }
    return leaders_[leader].has_crashed ? failure() : Status();
  }

  void run_other_tasks(bool changes_leader) {
    if (changes_leader) {
      leaders_.back().has_crashed = below(2);
      leaders_.push_back({stored()});
    }
    for (size_t count = below(3); count > 0; --count) run_leader_task();
  }

  bool commit_on(NodeId id) {
    Node& own = node(id);
    if (own.agent < promised_) own.agent = 0;
    if (own.agent == 0) return false;
    promised_ = own.agent;
    ++outcome_.commits;
    require(is_covered(id, own.agent), "a compute commits without an assignment");
    require(own.files == stored().moves, "a compute uses files from before a move");
    return true;
  }

  void deliver_late_order() {
    if (delayed_.empty()) return;
    std::swap(delayed_[below(delayed_.size())], delayed_.back());
    ++outcome_.late_orders;
    (void)execute(delayed_.back());
    delayed_.pop_back();
  }

  // -- Nodes --
  void wake(NodeId id) {
    node::ObservedEndpoint observed{node(id).saved, node(id).agent != 0 && bug_ != kWakeBesideAgent};
    observed.saved.is_ended &= bug_ != kWakeAfterEnd;
    if (const auto steps = node::plan_wake(observed, "")) (void)perform({id}, *steps);
  }

  Status execute(const Message& message) {
    node::ObservedEndpoint observed{node(message.to).saved, node(message.to).agent != 0};
    if (bug_ == kAcceptsOutdatedOrders) observed.saved.start_number = 0;
    HELIUM_ASSIGN(node::EndpointSteps steps, node::plan_order(observed, message.order));
    const bool is_end = message.order.action == ComputeAction::kEnd;
    if (bug_ == kLaunchBeforeSave && !is_end && steps.size() > 2) std::swap(steps.end()[-2], steps.back());
    std::erase_if(steps, [&](const node::EndpointStep& step) {
      return step.kind == StepKind::kKill ? bug_ == (is_end ? kEndWithoutKill : kStartBesideOldAgent)
                                          : bug_ == kEndNotSaved && is_end && step.kind == StepKind::kSave;
    });
    return perform(message, steps);
  }

  Status perform(const Message& message, const node::EndpointSteps& steps) {
    Node& own = node(message.to);
    for (const node::EndpointStep& step : steps) {
      if (fault(25)) return failure();  // helium_node crashes. The agent survives that.
      switch (step.kind) {
        case StepKind::kSave:
        case StepKind::kSaveIfPossible:
          if (!fault(15))
            own.saved = step.saved;
          else if (step.kind == StepKind::kSave && bug_ != kIgnoresFullDisk)
            return failure();
          break;
        case StepKind::kSaveCredentials: own.credentials = message.order.start_number; break;
        case StepKind::kRemoveCredentials: own.credentials = 0; break;
        case StepKind::kDiscardFiles: own.files.reset(); break;
        case StepKind::kLaunch:
          require(own.agent == 0, "two agents share a directory");
          own.agent = own.credentials;
          own.files = own.files.value_or(stored().moves);
          break;
        case StepKind::kKill:
          require(!message.is_from_watch || own.agent == 0 || !is_covered(message.to, message.order.start_number),
                  "the watch kills an assigned compute");
          [[fallthrough]];
        case StepKind::kSignal: own.agent = 0; break;
        default: break;
      }
    }
    return {};
  }

  // -- What a leader's host does --
  Status send(Epoch leader, const Message& message) {
    HELIUM_TRY(let_others_run(leader));
    if (fault(4)) delayed_.push_back(message);
    if (node(message.to).is_cut_off || fault(8)) return failure();
    HELIUM_TRY(execute(message));
    return fault(12) ? failure() : Status();
  }

  Status commit(Epoch leader, const std::function<void(Stored&)>& change) {
    HELIUM_TRY(let_others_run(leader));
    if (leader != epoch()) return failure();
    change(stored());
    return fault(30) ? failure() : Status();
  }

  Result<uint64_t> reserve(Epoch leader) {
    HELIUM_TRY(commit(bug_ == kFormerLeaderReservesNumbers ? epoch() : leader, [](Stored& all) { ++all.last_number; }));
    return stored().last_number;
  }

  control::AssignmentHost host_of(Epoch leader, bool is_watch = false) {
    control::AssignmentHost host{"", leaders_[leader].replica.home};
    host.load = [=, this] { return leaders_[leader].replica.assignment; };
    host.reserve_start_number = [=, this] { return is_watch && bug_ == kWatchWithoutCommit ? 0 : reserve(leader); };
    host.send = [=, this](NodeId to, const ComputeOrder& order) {
      if (bug_ == kTargetNotCleared && !is_watch && to != stored().home) return Status();
      return send(leader, {to, order, is_watch});
    };
    host.fence = [=, this](const Assignment& assignment) -> Status {
      HELIUM_ASSIGN(const uint64_t number, reserve(leader));
      HELIUM_TRY(let_others_run(leader));
      if (number < promised_ || fault(10)) return failure();
      if (bug_ != kNoFence) promised_ = bug_ == kFenceWithOldNumber ? assignment.last_start : number;
      ++outcome_.fences;
      return {};
    };
    return host;
  }

  // -- A leader's tasks --
  void run_leader_task() {
    const Epoch leader = epoch();
    const size_t task = below(10);
    ++depth_;
    if (task < 3) {
      (void)watch(leader, random_node());
    } else if (!std::exchange(leaders_[leader].holds_lock, true)) {
      (void)(task < 6 ? start(leader) : task < 8 ? move(leader) : task < 9 ? end(leader) : stop(leader));
      leaders_[leader].holds_lock = false;
    }
    --depth_;
  }

  Status start(Epoch leader) {
    const Assignment next =
        control::assignment_for_launch(stored().assignment, {.node = stored().home}, stored().last_number + 1);
    const Message message{next.node, {ComputeAction::kStart, "", next.last_start, next.first_start, "registration"}};
    if (bug_ == kOrderBeforeCommit) HELIUM_TRY(send(leader, message));
    HELIUM_TRY(commit(leader, [&](Stored& all) {
      all.assignment = next;
      all.last_number = std::max(all.last_number, next.last_start);
      all.has_run = true;
    }));
    return bug_ == kOrderBeforeCommit ? Status() : send(leader, message);
  }

  Status stop(Epoch leader) {
    const std::optional<Assignment> assignment = stored().assignment;
    return assignment ? send(leader, {assignment->node, {ComputeAction::kStop, "", assignment->last_start}}) : Status();
  }

  Status end(Epoch leader) {
    HELIUM_TRY(control::revoke_from_node(host_of(leader), below(2)));
    return commit(leader, [](Stored& all) { all.assignment.reset(); });
  }

  Status move(Epoch leader) {
    const auto target = static_cast<NodeId>((stored().home + below(kNodes - 1)) % kNodes + 1);
    HELIUM_ASSIGN(const Assignment next,
                  control::prepare_move(host_of(leader), {.node = target}, stored().has_run, random_node()));
    return commit(leader, [&](Stored& all) {
      all.assignment = next;
      all.home = target;
      outcome_.moves = ++all.moves;
    });
  }

  Status watch(Epoch leader, NodeId id) {
    std::optional<Assignment> assignment = stored().assignment;
    HELIUM_TRY(let_others_run(leader));
    const Node& own = node(id);
    if (own.is_cut_off || own.saved.registration.empty()) return {};
    const node::ListedCompute listed{"", own.saved.start_number, own.agent != 0, own.saved.is_ended};
    HELIUM_TRY(let_others_run(leader));
    if (bug_ != kReadsAssignmentBeforeList) assignment = leaders_[leader].replica.assignment;
    if (assignment && assignment->covers(id, listed.start_number)) return {};
    return control::end_uncovered_compute(host_of(leader, /*is_watch=*/true), id, listed);
  }

  std::mt19937 random_;
  const EndpointBug bug_;
  bool has_faults_ = true;
  int depth_ = 0;                   // The number of tasks that have begun and not ended.
  std::vector<Leader> leaders_{1};  // By epoch. The replica of the last one is the stored state.
  std::array<Node, kNodes> nodes_{};
  std::vector<Message> delayed_;
  uint64_t promised_ = 0;  // The safekeepers refuse lower start numbers.
  EndpointOutcome outcome_;
};

}  // namespace

EndpointOutcome simulate_endpoint(uint32_t seed, EndpointBug bug) { return EndpointSimulation(seed, bug).run(); }

}  // namespace helium::control_sim
