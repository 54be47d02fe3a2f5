// Surveyor compares the timelines that the safekeepers have with the stored members. It does no work for a timeline
// that stays dormant. Not thread safe.

#pragma once

#include <map>
#include <memory>
#include <set>

#include "control/clients/safekeeper_listing.h"
#include "control/controller/records.h"

namespace helium::controller {

// What the safekeepers have reported about one timeline. It applies only while the state has this generation.
struct TimelineSurvey {
  uint32_t generation = 0;
  std::map<uint64_t, placement::MemberView::Copy> copies{};  // By member. A member that did not respond is left out.
  std::map<uint64_t, uint32_t> other_copies{};               // The generation of each copy that is not on a member.
  bool has_other_membership = false, has_outdated_member = false;
  std::set<uint64_t> members_behind{};  // They are outdated, or lack WAL that was committed at the previous survey.
  friend bool operator==(const TimelineSurvey&, const TimelineSurvey&) = default;
};
using Survey = std::map<TenantTimelineId, TimelineSurvey>;

// The listings of the safekeepers that have responded, by their ids.
using Listings = std::map<uint64_t, clients::SafekeeperListing*>;

class Surveyor {
 public:
  // Requests the changes from the safekeepers. Blocks for up to two seconds. The listings belong to this object.
  Listings request_listings(const state::ClusterConfig& config, const std::set<uint64_t>& safekeepers);

  // Returns the survey, which is the same object as long as its content does not change. Does no I/O.
  //
  // `config` and `records` must have been read before the listings, so that a copy which is missing now has really been
  // lost. `changed_tenants` are those that differ from the previous call's `config`, and must be all in the first call.
  std::shared_ptr<const Survey> update(const state::ClusterConfig& config, const Records& records,
                                       const state::TenantScope& changed_tenants, const Listings& listings);

 private:
  std::set<TenantTimelineId> take_due(const state::ClusterConfig& config, state::TenantScope tenants,
                                      const Listings& listings);
  TimelineSurvey examine(const TenantTimelineId& id, const state::TimelineConfig& timeline, const Listings& listings);

  std::map<uint64_t, clients::SafekeeperListing> listings_;

  std::set<uint64_t> responding_;                // The safekeepers of the previous survey.
  std::set<TenantTimelineId> due_again_;         // Their result can change although no safekeeper reports a change.
  std::map<TenantTimelineId, Lsn> commit_lsns_;  // The highest one that a member knew at the previous survey.
  std::shared_ptr<const Survey> survey_ = std::make_shared<Survey>();
};

}  // namespace helium::controller
