// Failpoints are the hooks through which a test changes a program: they kill it at an exact step, add a check, or
// replace a limit. docs/internals/failpoints.md describes how a test sets them.
//
// A program links one of the two implementations in common/failpoints. In installed programs, no failpoint is ever set.
// All functions except set_failpoints() are thread safe, and may be called before main() and after it returns.

#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace helium {

enum class Failpoint {
  // Kills a command at its Nth step. Each request to a daemon, start of a daemon, and write to the cluster's directory
  // counts as two steps, one before and one after it.
  kCliDiesAtStep,
  // Kills helium_control at the Nth such step of the commands that it runs.
  kCommandDiesAtStep,
  // Kills the process after it has sent N messages of a change of safekeepers.
  kChangeDiesAfterMessages,
  // Kills helium_control at a step of an operation or a move, such as "before swap" or "after start".
  kControlDiesAt,
  // Makes every step of an operation fail with a temporary error.
  kOperationsFail,
  // Kills helium_control when a progress line of a major upgrade starts with the given word.
  kUpgradeDiesAt,
  // Kills helium_control at a step of a merge request, such as "after commit".
  kMergeDiesAt,
  // Kills helium_diff at the Nth step of a merge.
  kMergeDiesAtStep,
  // Aborts a process that sleeps, uses the object store, or waits for the network, a process or another lock while it
  // holds the cluster lock.
  kCheckBlocking,
  // Aborts a process when a commit that is limited to some tenants would omit a change to another one. It also makes
  // the copies of the state share even a few tenants.
  kCheckState,
  // Makes the pageserver and helium_diff accept the field planted_bug, which omits one rule of the diff.
  kPlantedBugs,
  // Makes helium_diff apply the fork although the two databases have different OIDs.
  kDatabasesAreCopies,
  // Disables the primary lock and the killing of a replaced primary, as if each endpoint had its own machine.
  kSeparateMachines,
  // Makes the program behave as the Nth release after its own.
  kReleaseOffset,
  // Replaces the size at which the pageserver freezes an in-memory layer.
  kLayerFreezeBytes,
  // Replaces the target size of a key partition and of a layer file.
  kLayerPartitionBytes,
  kImportRepeatsPage,
  // Makes writers wait up to an hour for storage before an endpoint's cache may exceed its budget.
  kCacheWaitsForStorage,
  // Makes the agent evict every evictable block at once, and compare it with the page in storage.
  kCacheStress,
  // Replaces the size of the file layer's shared memory with N MB.
  kArenaMb,
  // Keeps the agent from prefetching the first catalogs, so that the benefit can be measured.
  kNoPrewarm,
  // Replaces the 30 seconds for which a stopping PostgreSQL may make no progress.
  kStopStallSeconds,
  // Replaces the number of iterations in new SCRAM verifiers, which makes each login cheaper.
  kScramIterations,
  kCount,  // The number of failpoints.
};

bool failpoint_is_set(Failpoint failpoint);
// Returns the value of a failpoint that takes a number, or nothing if it is not set.
std::optional<uint64_t> failpoint_number(Failpoint failpoint);

// Kills the process with SIGKILL at the Nth call, counted from 1, where N is the failpoint's value.
void hit_failpoint(Failpoint failpoint);
// Kills the process with SIGKILL if the failpoint's value is `step`.
void hit_failpoint(Failpoint failpoint, std::string_view step);

inline thread_local Failpoint failpoint_of_steps = Failpoint::kCliDiesAtStep;
inline void hit_cli_failpoint() { hit_failpoint(failpoint_of_steps); }

// Says which processes inherit a failpoint from the command. Each scope includes the earlier ones.
enum class FailpointScope { kCommand, kDaemons, kSandboxes };

// Replaces the failpoints in a child's environment (NAME=VALUE) with those of this process that extend to `scope`.
void pass_failpoints(FailpointScope scope, std::vector<std::string>& environment);

// Replaces all failpoints of a unit test's process with a list like "name=value,name". Aborts if the list is invalid.
// No other thread may use failpoints meanwhile.
void set_failpoints(std::string_view list);

}  // namespace helium
