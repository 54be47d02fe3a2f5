// TenantConfig defines how much history a tenant keeps, which determines the GC cutoff. It is stored as the same JSON
// object that the API accepts. The functions are pure.

#pragma once

#include <string>
#include <string_view>

#include "common/base/result.h"
#include "pageserver/layer/compaction/retention.h"

namespace helium::pageserver {

struct TenantConfig {
  uint64_t pitr_interval_seconds = 7 * 86'400;
  // Limits the retained WAL of each timeline by shortening the retention period, but not below an hour. 0 means no
  // limit.
  uint64_t pitr_max_bytes = 0;
  friend bool operator==(const TenantConfig&, const TenantConfig&) = default;
};

std::string encode(const TenantConfig& config);
// Returns `config` with the fields in `json_text` changed. An empty text changes nothing. Returns kInvalid for bad
// input.
Result<TenantConfig> apply_config_changes(TenantConfig config, std::string_view json_text);

// Returns the LSN at which the retained history starts, or 0 if all of it is retained. `samples` records when each LSN
// arrived, and the result is one of their LSNs.
// The result is at most `limit`.
Lsn retention_start_lsn(const TenantConfig& config, const std::vector<layer::LsnAndTime>& samples,
                        layer::UnixSeconds now, Lsn limit = Lsn::max());

}  // namespace helium::pageserver
