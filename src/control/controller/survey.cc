#include "control/controller/survey.h"

#include <algorithm>
#include <future>
#include <utility>

namespace helium::controller {
namespace {

placement::MemberView::Copy to_member_copy(clients::WalCopy::State state) {
  using enum placement::MemberView::Copy;
  if (state == clients::WalCopy::State::kPresent) return kPresent;
  return state == clients::WalCopy::State::kNotReady ? kUnknown : kLost;
}

}  // namespace

Listings Surveyor::request_listings(const state::ClusterConfig& config, const std::set<uint64_t>& safekeepers) {
  std::erase_if(listings_, [&](const auto& each) { return !safekeepers.contains(each.first); });

  std::map<uint64_t, std::future<bool>> requests;
  for (const uint64_t id : safekeepers) {
    if (config.find_safekeeper(id) == nullptr) continue;

    requests[id] = std::async(&clients::SafekeeperListing::update, &listings_[id], std::cref(config), id);
  }
  Listings responses;
  for (auto& [id, request] : requests) {
    if (request.get()) responses[id] = &listings_[id];
  }
  return responses;
}

std::set<TenantTimelineId> Surveyor::take_due(const state::ClusterConfig& config, state::TenantScope tenants,
                                              const Listings& listings) {
  std::set<TenantTimelineId> due = std::exchange(due_again_, {});
  std::set<uint64_t> responding;
  for (const auto& [id, listing] : listings) {
    responding.insert(id);
    due.merge(std::exchange(listing->changed, {}));
  }
  if (std::exchange(responding_, responding) != responding) tenants.reset();
  for (const state::TenantConfig* tenant : state::tenants_in(config, tenants)) {
    for (const state::TimelineConfig& timeline : tenant->timelines) due.insert({tenant->id, timeline.id});
  }
  if (tenants && tenants->empty()) return due;
  for (const auto& [id, result] : *survey_) {  // This finds the deleted timelines.
    if (!tenants || tenants->contains(id.tenant)) due.insert(id);
  }
  return due;
}

TimelineSurvey Surveyor::examine(const TenantTimelineId& id, const state::TimelineConfig& timeline,
                                 const Listings& listings) {
  static const clients::SafekeeperListing::Entry kMissing{.copy = {.state = clients::WalCopy::State::kMissing}};
  TimelineSurvey result{timeline.generation};
  std::map<uint64_t, Lsn> flush_lsns;
  Lsn commit_lsn;
  for (const auto& [safekeeper, listing] : listings) {
    const bool is_listed = listing->timelines.contains(id);
    const clients::SafekeeperListing::Entry& entry = is_listed ? listing->timelines.at(id) : kMissing;
    if (std::ranges::count(timeline.members, safekeeper) == 0) {
      if (is_listed) result.other_copies[safekeeper] = entry.generation;
    } else if (std::ranges::count(timeline.confirmed_by, safekeeper) > 0) {
      result.copies[safekeeper] = to_member_copy(entry.copy.state);
      result.has_other_membership |=
          entry.generation > timeline.generation || (entry.is_joint && entry.generation == timeline.generation);
      if (entry.generation != 0 && entry.generation < timeline.generation) {
        result.has_outdated_member = true;
        result.members_behind.insert(safekeeper);
      }
      flush_lsns[safekeeper] = entry.copy.flush_lsn;
      commit_lsn = std::max(commit_lsn, entry.copy.commit_lsn);
    }
  }
  const auto previous = commit_lsns_.extract(id);
  const Lsn committed = previous ? previous.mapped() : commit_lsn;
  if (!flush_lsns.empty()) commit_lsns_[id] = commit_lsn;
  if (committed != commit_lsn) due_again_.insert(id);
  for (const auto& [member, flush_lsn] : flush_lsns) {
    if (flush_lsn < committed) result.members_behind.insert(member);
  }
  return result;
}

std::shared_ptr<const Survey> Surveyor::update(const state::ClusterConfig& config, const Records& records,
                                               const state::TenantScope& changed_tenants, const Listings& listings) {
  std::set<TenantTimelineId> due = take_due(config, changed_tenants, listings);
  for (const auto& [key, move] : records.moves) {
    due.insert(key.timeline_id());
    due_again_.insert(key.timeline_id());
  }
  std::shared_ptr<Survey> changed;  // Other threads still read the previous survey.
  for (const TenantTimelineId& id : due) {
    const state::TimelineConfig* const timeline = config.find_timeline(id);
    std::optional<TimelineSurvey> result;
    if (timeline != nullptr && !timeline->members.empty() && !records.moves.contains(id))
      result = examine(id, *timeline, listings);
    else
      commit_lsns_.erase(id);
    if (survey_->contains(id) ? result == survey_->at(id) : !result) continue;
    if (!changed) changed = std::make_shared<Survey>(*survey_);
    changed->erase(id);
    if (result) changed->emplace(id, std::move(*result));
  }
  if (changed) survey_ = std::move(changed);
  return survey_;
}

}  // namespace helium::controller
