#include "common/base/shard_id.h"

#include <fmt/format.h>

#include <charconv>

namespace helium {

std::string to_string(const ShardId& id) {
  return id.number == 0 ? to_string(id.tenant) : fmt::format("{}-{}-{}", to_string(id.tenant), id.number, id.split);
}

Result<ShardId> parse_shard_id(std::string_view text) {
  constexpr size_t kTenantDigits = 32;
  const bool has_number = text.size() > kTenantDigits && text[kTenantDigits] == '-';
  HELIUM_ASSIGN(ShardId id, parse_tenant_id(has_number ? text.substr(0, kTenantDigits) : text));
  if (!has_number) return id;
  const char* const next = std::from_chars(text.begin() + kTenantDigits + 1, text.end(), id.number).ptr;
  if (next != text.end()) std::from_chars(next + 1, text.end(), id.split);
  if (id.split > 0 && to_string(id) == text) return id;
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a shard id: expected TENANT or TENANT-NUMBER-SPLIT", text));
}

}  // namespace helium
