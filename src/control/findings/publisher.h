// Publisher turns the leader's findings into the metric helium_control_findings, and into events for webhooks.

#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>
#include "control/findings/collect.h"

namespace helium::findings {

// The findings that webhooks know of, by their id and their subject. They are stored, so a new leader repeats no event.
using Announced = std::map<std::string, Finding>;

// Decides when a finding opens and when it is resolved. Each needs some time, so that a restart sends no events. It is
// pure.
class Announcements {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::seconds kOpenAfter{15}, kResolvedAfter{90};
  static constexpr size_t kOpenPerKindMax = 50;

  // Returns what should be announced now.
  Announced update(Clock::time_point now, const std::vector<Finding>& current, Announced announced);

 private:
  std::map<std::string, Clock::time_point> differs_since_;
};

// One thread may use it. The registry must outlive it.
class Publisher {
 public:
  explicit Publisher(prometheus::Registry& registry);

  // It fetches `observed.nodes` itself. Errors: those of the state.
  Status publish(const state::Cluster& cluster, Observations observed);

 private:
  void set_gauges(const std::vector<Finding>& current);
  Status send_events(const state::Cluster& cluster, const std::vector<Finding>& current);

  prometheus::Family<prometheus::Gauge>& family_;
  std::set<prometheus::Gauge*> gauges_;
  Announcements announcements_;
  Findings inspected_;
  Announcements::Clock::time_point inspected_at_ = Announcements::Clock::now();
};

}  // namespace helium::findings
