#include "common/walclient/membership_change.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "common/base/check.h"
#include "common/base/testing/planted_bugs.h"
#include "common/wire/quorum.h"

namespace helium::walclient {
namespace {

// The number of rounds in which to try updating the members that lack the new membership, and deleting the timeline
// from a removed one. After that the change finishes anyway. The removed safekeeper then keeps the timeline and may not
// know that it was removed.
constexpr int kCleaningRoundsMax = 3;
// If a new member receives no WAL for this many rounds, assume that no compute is sending any, and make the member
// fetch it from another safekeeper.
constexpr int kStalledRoundsMax = 2;

auto rank(const wire::MembershipReply& reply) { return std::tuple(reply.log_term, reply.flush_lsn); }

std::string list_ids(const std::vector<wire::Member>& members) {
  std::string text;
  for (const wire::Member& member : members) text += fmt::format("{}{}", text.empty() ? "" : ",", member.id);
  return text;
}

std::set<uint64_t> ids(const std::vector<wire::Member>& members) {
  std::set<uint64_t> set;
  for (const wire::Member& member : members) set.insert(member.id);
  return set;
}

}  // namespace

MembershipChange::MembershipChange(Config config) : config_(std::move(config)) {
  for (const wire::Member& member : config_.known) contacts_.try_emplace(member.id, member);
  if (config_.add.id != 0) contacts_.insert_or_assign(config_.add.id, config_.add);
}

void MembershipChange::fail(std::string error) {
  state_ = State::kFailed;
  error_ = std::move(error);
}

void MembershipChange::add_contacts(const wire::Membership& membership) {
  for (const auto* list : {&membership.members, &membership.new_members, &membership.previous}) {
    for (const wire::Member& member : *list) contacts_.try_emplace(member.id, member);
  }
}

// -- responses -------------------------------------------------------------------------------------------------------

void MembershipChange::on_reply(uint64_t from, const wire::MembershipReply& reply) {
  if (reply.safekeeper_id != from || !wire::is_valid_membership(reply.membership)) return;
  add_contacts(reply.membership);
  // Replies may arrive out of order. A safekeeper's membership generation and the generation that it has promised never
  // decrease, so the reply with the highest values is the newest. Keep that one.
  const auto recency = [](const wire::MembershipReply& r) {
    return std::tuple(r.membership.generation, r.promised_generation, !r.filling, r.term, r.log_term, r.flush_lsn);
  };
  const auto [known, is_first] = replies_.try_emplace(from, reply);
  if (!is_first && recency(reply) > recency(known->second)) known->second = reply;
  missing_.erase(from);
}

void MembershipChange::on_missing(uint64_t from) {
  missing_.insert(from);
  replies_.erase(from);
}

void MembershipChange::on_deleted(uint64_t from) { deleted_.insert(from); }

template <typename Condition>
std::set<uint64_t> MembershipChange::replied(Condition condition) const {
  std::set<uint64_t> set;
  for (const auto& [id, reply] : replies_) {
    if (condition(reply)) set.insert(id);
  }
  return set;
}

const wire::Membership* MembershipChange::newest() const {
  const wire::Membership* highest = nullptr;
  for (const auto& [id, reply] : replies_) {
    if (highest == nullptr || reply.membership.generation > highest->generation) highest = &reply.membership;
  }
  return highest;
}

// Returns true if a quorum has accepted exactly this membership. Any process that later changes the membership, and
// queries a quorum of this membership or of its predecessor, is then certain to learn of it.
bool MembershipChange::is_in_force(const wire::Membership& membership) const {
  return is_quorum(membership, replied([&](const auto& reply) { return reply.membership == membership; }));
}

// -- the target membership -------------------------------------------------------------------------------------------

MembershipChange::Members MembershipChange::target(const wire::Membership& stable) const {
  Members members = stable.members;
  std::erase_if(members, [&](const wire::Member& member) { return member.id == config_.remove; });
  members.push_back(config_.add);
  return members;
}

bool MembershipChange::is_goal(const wire::Membership& membership) const {
  if (membership.is_joint()) return false;
  if (config_.abort) return true;
  return wire::is_in(membership.members, config_.add.id) && !wire::is_in(membership.members, config_.remove);
}

bool MembershipChange::leads_to_goal(const wire::Membership& joint) const {
  wire::Membership before = joint;
  return (config_.remove == 0 || wire::is_in(joint.members, config_.remove)) &&
         ids(joint.new_members) == ids(target(before));
}

std::vector<uint64_t> MembershipChange::added_members(const wire::Membership& joint) const {
  std::vector<uint64_t> list;
  for (const wire::Member& member : joint.new_members) {
    if (!wire::is_in(joint.members, member.id)) list.push_back(member.id);
  }
  return list;
}

wire::Membership MembershipChange::next(const wire::Membership& current) const {
  wire::Membership after{.generation = ballot_, .members = current.members, .new_members = {}, .previous = {}};
  const bool is_waiting = current.is_joint() ? !config_.abort && !is_filled(current) : is_goal(current);
  if (!is_in_force(current) || is_waiting) {
    // Propose the same members again under the new generation. There are two reasons. Either only a minority has
    // accepted the current membership, so the next step must not rely on it yet. Or a member has promised a higher
    // generation, and can accept these members only under a generation above that promise.
    after.new_members = current.new_members;
    after.previous = current.previous;
  } else if (!current.is_joint()) {
    after.new_members = target(current);
  } else if (config_.abort) {
    after.previous = current.new_members;
  } else {
    after.members = current.new_members;
    after.previous = current.members;
  }
  return after;
}

// -- advancing the change after each round of requests ---------------------------------------------------------------

void MembershipChange::advance() {
  if (is_finished()) return;
  outbid_ = false;
  if (proposal_ && !check_proposal()) return;
  const wire::Membership* current = newest();
  if (current == nullptr) {
    state_ = State::kDiscovering;
    return;
  }
  advance_from(wire::Membership(*current));
}

// Returns true, and clears proposal_, if the proposed membership needs no more requests. That is the case if a quorum
// has accepted it, or if a safekeeper has promised or accepted a higher generation for a concurrent membership change.
bool MembershipChange::check_proposal() {
  const bool outbid = !replied([&](const auto& reply) {
                         return reply.promised_generation > ballot_ || reply.membership.generation > ballot_;
                       }).empty();
  if (!outbid && !is_in_force(*proposal_)) {
    state_ = must_create() ? State::kCreating : State::kAccepting;
    return false;
  }
  outbid_ = outbid;
  proposal_.reset();
  ballot_ = 0;
  return true;
}

// Returns true while the timeline still has to be created on the safekeeper that is being added. It must be created
// before any other safekeeper learns of the joint membership (the old and new members together), and never afterwards.
// Only a reply with exactly the proposed membership shows that it was created.
bool MembershipChange::must_create() const {
  if (!creates_) return false;
  const auto accepted = replied([&](const auto& reply) { return reply.membership == *proposal_; });
  return !std::ranges::all_of(added_members(*proposal_), [&](uint64_t id) { return accepted.contains(id); });
}

void MembershipChange::advance_from(const wire::Membership& current) {
  const bool in_force = is_in_force(current);
  if (in_force || is_prepared(current)) {
    validate_request(current);
    if (is_finished()) return;
  }
  if (in_force && is_goal(current)) {
    if (is_blocked_by_promise(current)) return prepare(current);
    const auto needs_cleanup = [&](const wire::Member& member) {
      return replies_.contains(member.id) && !deleted_.contains(member.id) && !wire::is_member(current, member.id);
    };
    // A member that has not responded yet counts too, because a round may end before the slowest response arrives.
    const auto may_be_outdated = [&](const wire::Member& member) {
      return replies_.contains(member.id) ? replies_.at(member.id).membership != current
                                          : !missing_.contains(member.id);
    };
    const bool is_clean = config_.abort ? std::ranges::none_of(current.members, may_be_outdated)
                                        : std::ranges::none_of(current.previous, needs_cleanup);
    state_ = is_clean || ++cleaning_rounds_ > kCleaningRoundsMax ? State::kDone : State::kCleaning;
    return;
  }
  if (in_force && current.is_joint() && !config_.abort) {
    if (fill_generation_ != current.generation) {
      threshold_ = threshold(current);
      fill_generation_ = current.generation;
    }
    if (!is_filled(current)) {
      if (is_blocked_by_promise(current)) return prepare(current);
      const Lsn now = progress().flush_lsn;
      stalled_rounds_ = now > previous_fill_lsn_ ? 0 : stalled_rounds_ + 1;
      previous_fill_lsn_ = now;
      state_ = State::kFilling;
      return;
    }
  }
  prepare(current);
}

// Validates the requested change against the current membership, and fails if it is impossible.
void MembershipChange::validate_request(const wire::Membership& current) {
  if (config_.abort || is_goal(current)) return;
  if (current.is_joint()) {
    if (!leads_to_goal(current)) {
      return fail(fmt::format("another safekeeper replacement is in progress ({}); finish it, or undo it with --abort",
                              wire::to_string(current)));
    }
    return check_added_members_exist(current);
  }
  if (config_.remove != 0 && !wire::is_in(current.members, config_.remove)) {
    return fail(fmt::format("safekeeper {} is not a member ({}); choose one of {}", config_.remove,
                            wire::to_string(current), list_ids(current.members)));
  }
  if (wire::is_in(current.members, config_.add.id)) {
    return fail(
        fmt::format("safekeeper {} is already a member ({}); choose another safekeeper, or create one with 'helium "
                    "safekeeper add'",
                    config_.add.id, wire::to_string(current)));
  }
}

void MembershipChange::check_added_members_exist(const wire::Membership& current) {
  for (const uint64_t id : added_members(current)) {
    if (!missing_.contains(id)) continue;
    fail(fmt::format("safekeeper {} lost its data while it was joining ({}) and cannot be used again; "
                     "undo the change with --abort, then use a new safekeeper",
                     id, wire::to_string(current)));
  }
}

// -- filling: new members copy WAL until they may count toward quorums -----------------------------------------------

// Computes the term and WAL that new members must have before they count toward quorums. That is the highest term and
// the most advanced WAL reported by a majority of the old members after they accepted the joint membership. The values
// of any such majority are safe and stay safe, so the majority with the lowest values is chosen, once per generation. A
// low term matters more than short WAL, because the new members must promise that term and then refuse WAL from a
// running compute that has an earlier one.
std::optional<MembershipChange::Threshold> MembershipChange::threshold(const wire::Membership& joint) const {
  std::vector<const wire::MembershipReply*> old;
  for (const wire::Member& member : joint.members) {
    const auto reply = replies_.find(member.id);
    if (reply == replies_.end() || reply->second.membership != joint || reply->second.filling) continue;
    old.push_back(&reply->second);
  }
  const size_t quorum_size = majority(joint.members.size());
  if (old.size() < quorum_size) return std::nullopt;
  std::ranges::sort(old, {}, [](const auto* reply) { return reply->term; });
  const uint64_t lowest = old[quorum_size - 1]->term;
  std::erase_if(old, [&](const auto* reply) { return reply->term > lowest; });
  std::ranges::sort(old, {}, [](const auto* reply) { return rank(*reply); });
  old.resize(quorum_size);
  Threshold threshold{.term = 0, .log_term = old.back()->log_term, .flush_lsn = old.back()->flush_lsn};
  for (const auto* reply : old) threshold.term = std::max(threshold.term, reply->term);
  return threshold;
}

bool MembershipChange::meets_threshold(const wire::MembershipReply& reply, const Threshold& threshold) const {
  return !reply.filling && reply.term >= threshold.term &&
         rank(reply) >= std::tuple(threshold.log_term, threshold.flush_lsn);
}

// Returns true if all added members, and a majority of new_members, have the term and WAL that threshold() requires.
// The members that are being removed are then no longer needed.
bool MembershipChange::is_filled(const wire::Membership& joint) const {
  if (planted(Bug::kNewMemberVotesEmpty)) return true;
  if (!threshold_ || fill_generation_ != joint.generation) return false;
  const auto ready =
      replied([&](const auto& reply) { return reply.membership == joint && meets_threshold(reply, *threshold_); });
  return has_majority(joint.new_members, ready) &&
         std::ranges::all_of(added_members(joint), [&](uint64_t id) { return ready.contains(id); });
}

// Returns true if a safekeeper that must be a member after the change cannot accept `current`. That happens if it still
// has an older membership and has promised a generation above that of `current` to another membership change.
bool MembershipChange::is_blocked_by_promise(const wire::Membership& current) const {
  return std::ranges::any_of(
      current.is_joint() ? current.new_members : current.members, [&](const wire::Member& member) {
        const auto reply = replies_.find(member.id);
        return reply != replies_.end() && reply->second.membership.generation < current.generation &&
               reply->second.promised_generation > current.generation;
      });
}

MembershipChange::Progress MembershipChange::progress() const {
  const wire::Membership* current = newest();
  if (current == nullptr || !current->is_joint()) return {};
  Progress progress;
  if (threshold_ && fill_generation_ == current->generation) progress.target_lsn = threshold_->flush_lsn;
  bool is_first = true;
  for (const uint64_t id : added_members(*current)) {
    const auto reply = replies_.find(id);
    const Lsn at = reply == replies_.end() ? Lsn() : reply->second.flush_lsn;
    progress.flush_lsn = is_first ? at : std::min(progress.flush_lsn, at);
    is_first = false;
  }
  return progress;
}

// -- the prepare phase: getting a quorum to promise the next generation number ---------------------------------------

void MembershipChange::prepare(const wire::Membership& current) {
  uint32_t highest = current.generation;
  for (const auto& [id, reply] : replies_) highest = std::max(highest, reply.promised_generation);
  const bool is_ours = ballot_ != 0 && highest == ballot_ && current.generation < ballot_ &&
                       replied([&](const auto& reply) {
                         return reply.promised_generation == ballot_ && reply.changer != config_.id;
                       }).empty();
  if (ballot_ == 0 || (!is_ours && highest >= ballot_)) {
    outbid_ = outbid_ || ballot_ != 0;
    ballot_ = highest + 1;
    state_ = State::kPreparing;
    return;
  }
  state_ = State::kPreparing;
  if (!is_prepared(current)) return;
  proposal_ = next(current);
  creates_ = proposal_->is_joint() && !current.is_joint();
  (void)check_proposal();
}

// Returns true if enough safekeepers have promised the generation number ballot_ to this process. If `current` is
// joint, that takes a majority of both the old and the new members. If it is not joint and no quorum has accepted it
// yet, it also takes a majority of the previous members. Otherwise a concurrent membership change that reaches only the
// previous members could decide on a different membership.
bool MembershipChange::is_prepared(const wire::Membership& current) const {
  if (planted(Bug::kChangerSkipsPrepare)) return true;
  const auto promised =
      replied([&](const auto& reply) { return reply.promised_generation == ballot_ && reply.changer == config_.id; });
  return is_quorum(current, promised) &&
         (current.previous.empty() || is_in_force(current) || has_majority(current.previous, promised));
}

// -- what to send ----------------------------------------------------------------------------------------------------

void MembershipChange::request_from_all(std::vector<Request>& out, const Message& message) const {
  for (const auto& [id, member] : contacts_) {
    if (!deleted_.contains(id)) out.push_back({member, message});
  }
}

// A member that has missed the end of the last change can no longer accept it after a higher promise. If the removed
// member and one other are gone, no generation would then ever have a quorum. So this first finds the newest membership
// at a quorum, and forwards it to each member that may lack it.
void MembershipChange::add_prepare_requests(std::vector<Request>& out) const {
  const wire::Membership* current = newest();
  if (current == nullptr || !is_quorum(*current, replied([](const auto&) { return true; })))
    return request_from_all(out, GetState{});
  request_from_all(out, wire::PrepareRequest{ballot_, config_.id});
  if (current->previous.empty()) return;
  const auto ready = replied([&](const auto& reply) {
    return reply.membership == *current || reply.promised_generation > current->generation;
  });
  for (Request& request : out) {
    if (wire::is_member(*current, request.to.id) && !ready.contains(request.to.id))
      request.message = wire::AcceptRequest{*current, {}};
  }
}

void MembershipChange::add_accept_requests(std::vector<Request>& out) const {
  const auto accepted = replied([&](const auto& reply) { return reply.membership == *proposal_; });
  if (must_create()) {
    for (const uint64_t id : added_members(*proposal_))
      out.push_back({contacts_.at(id), Create{{*proposal_, config_.id}}});
    return;
  }
  for (const auto& [id, member] : contacts_) {
    if (!accepted.contains(id)) out.push_back({member, wire::AcceptRequest{*proposal_, config_.id}});
  }
}

void MembershipChange::add_fill_requests(std::vector<Request>& out) const {
  const wire::Membership joint = *newest();
  const auto& required = threshold_;
  if (!required || fill_generation_ != joint.generation) return request_from_all(out, GetState{});
  std::set<uint64_t> requested;
  const wire::MembershipReply* donor = nullptr;
  for (const auto& [id, reply] : replies_) {
    if (donor == nullptr || rank(reply) > rank(*donor)) donor = &reply;
  }
  for (const wire::Member& member : joint.new_members) {
    const auto reply = replies_.find(member.id);
    if (reply == replies_.end() || reply->second.membership != joint) continue;
    if (meets_threshold(reply->second, *required)) continue;
    const bool lags = rank(reply->second) < std::tuple(required->log_term, required->flush_lsn);
    if (!lags) {
      out.push_back({member, wire::FillRequest{.generation = joint.generation,
                                               .term = required->term,
                                               .log_term = required->log_term,
                                               .flush_lsn = required->flush_lsn}});
    } else if (stalled_rounds_ >= kStalledRoundsMax && donor->safekeeper_id != member.id) {
      out.push_back({member, CatchUp{.donor = contacts_.at(donor->safekeeper_id),
                                     .generation = joint.generation,
                                     .log_term = donor->log_term,
                                     .history = donor->history,
                                     .upto_lsn = donor->flush_lsn}});
    } else {
      continue;
    }
    requested.insert(member.id);
  }
  for (const auto& [id, member] : contacts_) {
    const auto reply = replies_.find(id);
    if (requested.contains(id)) continue;
    // Send the membership to members with an older generation, and poll the others.
    if (wire::is_member(joint, id) && reply != replies_.end() &&
        reply->second.membership.generation < joint.generation) {
      out.push_back({member, wire::AcceptRequest{joint, {}}});
    } else {
      out.push_back({member, GetState{}});
    }
  }
}

std::vector<MembershipChange::Request> MembershipChange::requests() const {
  std::vector<Request> out;
  switch (state_) {
    case State::kDiscovering: request_from_all(out, GetState{}); break;
    case State::kPreparing: add_prepare_requests(out); break;
    case State::kCreating:
    case State::kAccepting: add_accept_requests(out); break;
    case State::kFilling: add_fill_requests(out); break;
    case State::kCleaning: {
      const wire::Membership& current = *newest();
      // Delete the timeline from a removed safekeeper only when all current members have accepted the new membership.
      // Until then, the members that have accepted it could fail. A later membership change would then need a majority
      // of the previous members, including the removed one, to establish that no other membership was decided.
      const auto up_to_date = replied([&](const auto& reply) { return reply.membership == current; });
      const bool all_up_to_date = std::ranges::all_of(
          current.members, [&](const wire::Member& member) { return up_to_date.contains(member.id); });
      for (const auto& [id, member] : contacts_) {
        if (wire::is_member(current, id)) {
          if (!up_to_date.contains(id)) out.push_back({member, wire::AcceptRequest{current, {}}});
        } else if (!config_.abort && all_up_to_date && wire::is_in(current.previous, id) && replies_.contains(id) &&
                   !deleted_.contains(id)) {
          out.push_back({member, Delete{current.generation}});
        }
      }
      break;
    }
    case State::kDone:
    case State::kFailed: break;
  }
  return out;
}

// -- text for users --------------------------------------------------------------------------------------------------

std::string MembershipChange::describe_status() const {
  std::string responding, not_responding, without_timeline;
  for (const auto& [id, member] : contacts_) {
    std::string& list = replies_.contains(id) ? responding : missing_.contains(id) ? without_timeline : not_responding;
    list += fmt::format("{}{}", list.empty() ? "" : ",", id);
  }
  std::string text = fmt::format("responding safekeepers: {}", responding.empty() ? "none" : responding);
  if (!not_responding.empty()) text += "; not responding: " + not_responding;
  if (!without_timeline.empty()) text += "; without this timeline: " + without_timeline;
  if (const wire::Membership* current = newest()) text += "; " + wire::to_string(*current);
  return text;
}

std::string to_string(MembershipChange::State state) {
  switch (state) {
    case MembershipChange::State::kDiscovering: return "querying the members";
    case MembershipChange::State::kPreparing: return "preparing";
    case MembershipChange::State::kCreating: return "creating the timeline on the new member";
    case MembershipChange::State::kAccepting: return "changing the membership";
    case MembershipChange::State::kFilling: return "copying WAL to the new member";
    case MembershipChange::State::kCleaning: return "finishing the change at all safekeepers";
    case MembershipChange::State::kDone: return "done";
    case MembershipChange::State::kFailed: return "failed";
  }
  return "?";
}

}  // namespace helium::walclient
