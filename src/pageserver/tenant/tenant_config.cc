#include "pageserver/tenant/tenant_config.h"

#include "common/base/text/json.h"

namespace helium::pageserver {

std::string encode(const TenantConfig& config) {
  return nlohmann::json{{"pitr_interval_seconds", config.pitr_interval_seconds},
                        {"pitr_max_bytes", config.pitr_max_bytes}}
      .dump();
}

Result<TenantConfig> apply_config_changes(TenantConfig config, std::string_view json_text) {
  if (json_text.empty()) return config;
  const auto changes = try_parse_json(std::string(json_text));
  if (!changes.is_object()) return fail(ErrorCode::kInvalid, "the tenant's settings must be a JSON object");
  for (const auto& [name, value] : changes.items()) {
    uint64_t* field = name == "pitr_interval_seconds" ? &config.pitr_interval_seconds
                      : name == "pitr_max_bytes"      ? &config.pitr_max_bytes
                                                      : nullptr;
    if (field == nullptr)
      return fail(ErrorCode::kInvalid, "'" + name +
                                           "' is not a tenant setting: expected pitr_interval_seconds or "
                                           "pitr_max_bytes");
    if (!value.is_number_unsigned() || value.get<uint64_t>() >> 62 != 0)
      return fail(ErrorCode::kInvalid, name + " must be an integer from 0 to 2^62 - 1");
    *field = value.get<uint64_t>();
  }
  return config;
}

Lsn retention_start_lsn(const TenantConfig& config, const std::vector<layer::LsnAndTime>& samples,
                        layer::UnixSeconds now, Lsn limit) {
  constexpr layer::UnixSeconds kMinRetentionSeconds = 3600;
  Lsn start;
  for (const layer::LsnAndTime& sample : samples) {
    if (sample.lsn > limit) break;
    const layer::UnixSeconds age = now - sample.time;
    const bool exceeds_size_limit =
        config.pitr_max_bytes > 0 && samples.back().lsn >= sample.lsn + config.pitr_max_bytes;
    if (age >= static_cast<layer::UnixSeconds>(config.pitr_interval_seconds) ||
        (exceeds_size_limit && age >= kMinRetentionSeconds))
      start = sample.lsn;
  }
  return start;
}

}  // namespace helium::pageserver
