#include "control/placement/detector.h"

#include <algorithm>
#include <utility>

namespace helium::placement {
namespace {

constexpr unsigned kDoublingsMax = 5;
constexpr Millis kOpinionLifetime{3000};

// Returns the offset of the cluster's time from the receiver's. It is the median, because the receiver's own clock may
// be the wrong one. Of two middle values, it is the one that is closer to the receiver's.
Millis median_clock_offset(std::span<const Report> reports, Millis now, const Policy& policy) {
  std::vector<Millis> offsets;
  offsets.reserve(reports.size());
  for (const Report& report : reports) {
    if (now - report.received_at < policy.down_after) offsets.push_back(report.clock_offset);
  }
  if (offsets.empty()) return {};
  std::ranges::sort(offsets);
  const Millis lower = offsets[(offsets.size() - 1) / 2], upper = offsets[offsets.size() / 2];
  return abs(lower) < abs(upper) ? lower : upper;
}

bool is_good_for(const Report& report, Subject subject) {
  return !report.has_disk_error &&
         (subject.kind == Subject::Kind::kNode || std::ranges::find(report.healthy, subject) != report.healthy.end());
}

}  // namespace

void Detector::update(Millis now, std::span<const Watched> watched, std::span<const Report> reports,
                      const Policy& policy) {
  const bool is_first = !updated_at_;
  const Millis gap = now - updated_at_.value_or(now);
  updated_at_ = now;
  if (gap > policy.pause_after)
    resumed_at_ = listened_;
  else
    listened_ += gap;

  const Millis cluster_offset = median_clock_offset(reports, now, policy);
  for (size_t i = 0; i < watched.size(); ++i) {
    // Keep the entries in the order of `watched`, so that each is usually found at once.
    const auto place = entries_.begin() + static_cast<ptrdiff_t>(i);
    const auto found = std::ranges::find(place, entries_.end(), watched[i].subject, &Entry::subject);
    if (found == entries_.end())
      entries_.insert(place, {.subject = watched[i].subject, .good_at = listened_, .is_starting = !is_first});
    else if (found != place)
      std::iter_swap(found, place);
    Entry& entry = entries_[i];
    const auto report = std::ranges::find(reports, watched[i].node, &Report::node);
    if (report != reports.end() && is_good_for(*report, entry.subject) && entry.reported_at < report->received_at) {
      entry.reported_at = report->received_at;
      entry.good_at = std::max(entry.good_at, listened_ - std::max(now - report->received_at, Millis()));
    }
    // A report is compared again and again, because no other may have been there when it arrived.
    if (report != reports.end() && now - report->received_at < policy.down_after)
      entry.health.has_wrong_clock = abs(report->clock_offset - cluster_offset) >= policy.clock_error_max;
    judge(entry, now, policy);
  }
  entries_.resize(watched.size());
}

void Detector::judge(Entry& entry, Millis now, const Policy& policy) const {
  Health& health = entry.health;
  health.silence = listened_ - entry.good_at;
  if (entry.reported_at && now - *entry.reported_at < policy.suspect_after) {
    health.state = Health::State::kUp;
    if (entry.was_down && !entry.is_starting) {
      if (listened_ - entry.returned_at > policy.failures_forgotten_after) entry.recent_failures = 0;
      ++entry.recent_failures;
      entry.returned_at = listened_;
    }
    entry.was_down = entry.is_starting = false;
  } else if (std::min(health.silence, listened_ - resumed_at_) >= policy.down_after) {
    health.state = Health::State::kDown;
    entry.was_down = true;
  } else {
    health.state = Health::State::kUnknown;
  }
  health.is_held_back =
      entry.recent_failures > 0 &&
      listened_ - entry.returned_at < policy.return_delay * (1 << std::min(entry.recent_failures - 1, kDoublingsMax));
}

Health Detector::health(Subject subject) const {
  const auto found = std::ranges::find(entries_, subject, &Entry::subject);
  return found == entries_.end() ? Health() : found->health;
}

std::vector<Opinion> Detector::opinions() const {
  std::vector<Opinion> all;
  for (const Entry& entry : entries_) all.push_back({entry.subject, entry.health});
  return all;
}

void Detector::set_peers(std::span<const uint64_t> nodes) {
  std::erase_if(peers_, [&](const auto& each) { return std::ranges::count(nodes, each.first) == 0; });
  for (const uint64_t node : nodes) peers_.try_emplace(node);
}

void Detector::receive_opinions(uint64_t node, Millis requested_at, std::vector<Opinion> opinions) {
  if (const auto peer = peers_.find(node); peer != peers_.end()) peer->second = {requested_at, std::move(opinions)};
}

Health Detector::agreed(Subject subject) const {
  std::vector<Health> all{health(subject)};
  for (const auto& [node, peer] : peers_) {
    const auto found = std::ranges::find(peer.opinions, subject, &Opinion::subject);
    if (found != peer.opinions.end() && is_recent(peer)) all.push_back(found->health);
  }
  return agree(all, 1 + peers_.size());
}

bool Detector::has_most_opinions() const {
  size_t known = 1;
  for (const auto& [node, peer] : peers_) known += !peer.opinions.empty() && is_recent(peer);
  return known > (1 + peers_.size()) / 2;
}

bool Detector::is_recent(const Peer& peer) const { return updated_at_ < peer.requested_at + kOpinionLifetime; }

Health agree(std::span<const Health> opinions, size_t control_nodes) {
  const auto most = [&](auto holds) {
    size_t count = 0;
    for (const Health& each : opinions) count += holds(each);
    return count > control_nodes / 2;
  };
  Health agreed;
  if (most([](const Health& each) { return each.is_up(); })) agreed.state = Health::State::kUp;
  if (most([](const Health& each) { return each.is_down(); })) agreed.state = Health::State::kDown;
  agreed.is_held_back = most([](const Health& each) { return each.is_held_back; });
  agreed.has_wrong_clock = most([](const Health& each) { return each.has_wrong_clock; });
  for (const Health& one : opinions) {
    if (most([&](const Health& each) { return each.silence >= one.silence; }))
      agreed.silence = std::max(agreed.silence, one.silence);
  }
  return agreed;
}

}  // namespace helium::placement
