// Implements failpoints for tests and for the programs in the build directory. Installed programs link disabled.cc.

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <utility>

#include "common/base/failpoint.h"
#include "common/base/testing/planted_bugs.h"

namespace helium {
namespace {

constexpr const char* kFailpointsVariable = "HELIUM_FAILPOINTS";

enum class ValueKind { kNone, kNumber, kStep };

struct Definition {
  Failpoint failpoint;
  std::string_view name;
  ValueKind value;
  FailpointScope scope = FailpointScope::kDaemons;
};

constexpr Definition kDefinitions[] = {
    {Failpoint::kCliDiesAtStep, "cli_dies_at_step", ValueKind::kNumber, FailpointScope::kCommand},
    {Failpoint::kCommandDiesAtStep, "command_dies_at_step", ValueKind::kNumber},
    {Failpoint::kChangeDiesAfterMessages, "change_dies_after_messages", ValueKind::kNumber},
    {Failpoint::kControlDiesAt, "control_dies_at", ValueKind::kStep},
    {Failpoint::kOperationsFail, "operations_fail", ValueKind::kNone},
    {Failpoint::kUpgradeDiesAt, "upgrade_dies_at", ValueKind::kStep},
    {Failpoint::kMergeDiesAt, "merge_dies_at", ValueKind::kStep},
    {Failpoint::kMergeDiesAtStep, "merge_dies_at_step", ValueKind::kNumber},
    {Failpoint::kCheckBlocking, "check_blocking", ValueKind::kNone},
    {Failpoint::kCheckState, "check_state", ValueKind::kNone},
    {Failpoint::kPlantedBugs, "planted_bugs", ValueKind::kNone},
    {Failpoint::kDatabasesAreCopies, "databases_are_copies", ValueKind::kNone},
    {Failpoint::kSeparateMachines, "separate_machines", ValueKind::kNone},
    {Failpoint::kReleaseOffset, "release_offset", ValueKind::kNumber},
    {Failpoint::kLayerFreezeBytes, "layer_freeze_bytes", ValueKind::kNumber},
    {Failpoint::kLayerPartitionBytes, "layer_partition_bytes", ValueKind::kNumber},
    {Failpoint::kImportRepeatsPage, "import_repeats_page", ValueKind::kNumber},
    {Failpoint::kCacheWaitsForStorage, "cache_waits_for_storage", ValueKind::kNone},
    {Failpoint::kCacheStress, "cache_stress", ValueKind::kNone},
    {Failpoint::kArenaMb, "arena_mb", ValueKind::kNumber, FailpointScope::kSandboxes},
    {Failpoint::kNoPrewarm, "no_prewarm", ValueKind::kNone, FailpointScope::kSandboxes},
    {Failpoint::kStopStallSeconds, "stop_stall_seconds", ValueKind::kNumber, FailpointScope::kSandboxes},
    {Failpoint::kScramIterations, "scram_iterations", ValueKind::kNumber},
};
static_assert(std::size(kDefinitions) == static_cast<size_t>(Failpoint::kCount));

struct Setting {
  std::optional<std::string> value;  // An empty string if the failpoint is set and takes no value.
  std::optional<uint64_t> number;
  std::atomic<uint64_t> hits{0};
};
using Settings = std::array<Setting, std::size(kDefinitions)>;  // Indexed by Failpoint.

[[noreturn]] void reject(std::string_view item, const char* reason) {
  std::fprintf(stderr, "%s: '%s' %s. See docs/internals/failpoints.md.\n", kFailpointsVariable,
               std::string(item).c_str(), reason);
  std::abort();
}

void parse_item(std::string_view item, Settings& settings) {
  const size_t equals = item.find('=');
  const auto* const definition = std::ranges::find(kDefinitions, item.substr(0, equals), &Definition::name);
  if (definition == std::end(kDefinitions)) reject(item, "is not a failpoint");
  const std::string_view value = equals == item.npos ? "" : item.substr(equals + 1);
  if (value.empty() != (definition->value == ValueKind::kNone))
    reject(item, value.empty() ? "needs a value" : "takes no value");
  Setting& setting = settings[static_cast<size_t>(definition->failpoint)];
  if (setting.value) reject(item, "is set twice");
  setting.value = value;
  if (definition->value != ValueKind::kNumber) return;
  const char* const end = value.data() + value.size();
  const auto parsed = std::from_chars(value.data(), end, setting.number.emplace());
  if (parsed.ec != std::errc() || parsed.ptr != end) reject(item, "needs a number");
}

// The caller owns the result.
Settings* parse_list(std::string_view list) {
  auto* const settings = new Settings;
  while (!list.empty()) {
    const std::string_view item = list.substr(0, list.find(','));
    parse_item(item, *settings);
    list.remove_prefix(std::min(item.size() + 1, list.size()));
  }
  return settings;
}

// The settings are not destroyed at exit, because threads may use them after main() returns.
Settings*& current_settings() {
  static Settings* settings = [] {
    const char* const list = std::getenv(kFailpointsVariable);
    return parse_list(list != nullptr ? list : "");
  }();
  return settings;
}

Setting& setting_of(Failpoint failpoint) { return (*current_settings())[static_cast<size_t>(failpoint)]; }

// An invalid list aborts the program when it starts, even if it would never reach a failpoint.
[[maybe_unused]] const bool kParsedAtStart = current_settings() != nullptr;

thread_local Bug planted_bug = Bug::kNone;

}  // namespace

bool failpoint_is_set(Failpoint failpoint) { return setting_of(failpoint).value.has_value(); }

std::optional<uint64_t> failpoint_number(Failpoint failpoint) { return setting_of(failpoint).number; }

void hit_failpoint(Failpoint failpoint) {
  Setting& setting = setting_of(failpoint);
  if (setting.number && ++setting.hits == *setting.number) std::raise(SIGKILL);
}

void hit_failpoint(Failpoint failpoint, std::string_view step) {
  if (setting_of(failpoint).value == step) std::raise(SIGKILL);
}

void pass_failpoints(FailpointScope scope, std::vector<std::string>& environment) {
  const std::string prefix = std::string(kFailpointsVariable) + '=';
  std::erase_if(environment, [&](const std::string& variable) { return variable.starts_with(prefix); });
  std::string list;
  for (const Definition& definition : kDefinitions) {
    const std::optional<std::string>& value = setting_of(definition.failpoint).value;
    if (!value || definition.scope < scope) continue;
    if (!list.empty()) list += ',';
    list += definition.name;
    if (!value->empty()) list.append("=").append(*value);
  }
  if (!list.empty()) environment.push_back(prefix + list);
}

void set_failpoints(std::string_view list) { delete std::exchange(current_settings(), parse_list(list)); }

bool planted(Bug bug) { return planted_bug == bug; }

void set_planted_bug(Bug bug) { planted_bug = bug; }

}  // namespace helium
