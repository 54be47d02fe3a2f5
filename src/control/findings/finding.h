// Findings as plain values, with the JSON that commands, the API and webhooks show.

#pragma once

#include <vector>
#include "common/base/result.h"
#include "common/base/text/fields.h"
#include "control/findings/kinds.h"
#include <algorithm>

namespace helium::findings {

struct Finding {
  std::string id;
  std::string severity;  // "problem" or "warning".
  bool is_critical = false;
  std::string message, effect, runbook;
  std::string node{}, project_id{}, branch_id{}, branch_name{};  // Each is empty unless the finding concerns one.
  std::optional<uint64_t> wal_copies{};

  bool is_problem() const { return severity == "problem"; }
};
HELIUM_FIELDS(Finding, id, severity, is_critical, message, effect, runbook, node, project_id, branch_id, branch_name,
              wal_copies)

struct Findings {
  std::vector<Finding> list;
  std::vector<std::string> passed;  // The checks that found nothing, for `helium doctor`.

  // The reference is valid until the next call.
  Finding& add(KindId id, std::string message) {
    const Kind& kind = id.kind;
    return list.emplace_back(Finding{std::string(kind.id), kind.level == Level::kWarning ? "warning" : "problem",
                                     kind.level == Level::kCritical, std::move(message), std::string(kind.effect),
                                     "docs/troubleshooting/findings.md#" + std::string(kind.id)});
  }
  void ok(std::string text) { passed.push_back(std::move(text)); }
  // Adds a finding for an error. Returns true if there is none.
  template <typename T>
  bool check(KindId id, const Result<T>& result) {
    if (!result) add(id, result.error().full_text());
    return result.has_value();
  }
  // Puts the most urgent findings first.
  void sort() {
    std::ranges::stable_sort(list, {},
                             [](const Finding& each) { return std::pair(!each.is_critical, !each.is_problem()); });
  }
};

}  // namespace helium::findings
