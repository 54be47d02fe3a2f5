// TenantConfig: how much history a tenant keeps, and the cutoff that follows. Stored as the JSON object that the API takes.
// Plain values and pure functions.

#pragma once

#include <string>
#include <string_view>

#include "base/result.h"
#include "layer/retention.h"

namespace helium::pageserver {

struct TenantConfig {
  uint64_t pitr_interval_seconds = 7 * 86'400;
  uint64_t pitr_max_bytes = 0;  // of WAL, for each timeline; shortens the window, but not below an hour. 0: no limit
  friend bool operator==(const TenantConfig&, const TenantConfig&) = default;
};

std::string encode(const TenantConfig& config);
// What `json_text` names is changed; nothing if it is empty. Errors: kInvalid.
Result<TenantConfig> changed_config(TenantConfig config, std::string_view json_text);

// Where the window begins: at one of the samples, or 0.
Lsn window_start(const TenantConfig& config, const std::vector<layer::LsnAndTime>& samples, layer::UnixSeconds now);

}  // namespace helium::pageserver
