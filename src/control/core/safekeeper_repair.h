// Replaces a safekeeper that has lost its WAL, without an operator (docs/operations/safekeepers.md).
//
// The choice of the replacement is stored before it has an effect, so a restarted control plane finishes the same one.

#pragma once

#include <atomic>
#include <optional>

#include "control/clients/health_check.h"
#include "control/core/operations/engine.h"

namespace helium::control {

class SafekeeperRepair {
 public:
  explicit SafekeeperRepair(Engine& engine) : engine_(engine) {}

  // Takes the result of a health check, and starts or continues a replacement on a thread of its own. A safekeeper must
  // be found lost by two consecutive checks, because one check may overlap with the deletion of a branch. Only one
  // thread may call this function.
  void observe(const state::Cluster& cluster, const clients::StorageHealth& storage);

 private:
  Engine& engine_;
  std::optional<uint64_t> suspect_;
  std::atomic<bool> is_working_ = false;
};

}  // namespace helium::control
