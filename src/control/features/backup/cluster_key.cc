#include "control/features/backup/cluster_key.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "common/auth/random.h"
#include "common/base/ids.h"

namespace helium::backup {
namespace {

constexpr std::string_view kKeyPrefix = "helium-key-1-", kWhiteSpace = " \t\r\n";
constexpr size_t kIdDigits = 32;

}  // namespace

ClusterKey new_cluster_key(std::string cluster_id) {
  ClusterKey key{.cluster_id = std::move(cluster_id)};
  std::memcpy(key.secret.data(), auth::random_bytes(key.secret.size()).data(), key.secret.size());
  return key;
}

std::string format_cluster_key(const ClusterKey& key) {
  return fmt::format("{}{}-{}", kKeyPrefix, key.cluster_id, hex(key.secret));
}

Result<ClusterKey> parse_cluster_key(std::string_view text) {
  const auto malformed = [] {
    return fail(ErrorCode::kInvalid, "this is not a cluster key",
                fmt::format("A key is the line that 'helium cluster key' prints. It begins with '{}'.", kKeyPrefix));
  };
  text.remove_prefix(std::min(text.size(), text.find_first_not_of(kWhiteSpace)));
  text = text.substr(0, text.find_last_not_of(kWhiteSpace) + 1);
  if (!text.starts_with(kKeyPrefix)) return malformed();
  text.remove_prefix(kKeyPrefix.size());
  if (text.size() != 3 * kIdDigits + 1 || text[kIdDigits] != '-') return malformed();
  const auto id = parse_id_bytes("cluster id", text.substr(0, kIdDigits));
  const auto first_half = parse_id_bytes("secret", text.substr(kIdDigits + 1, kIdDigits));
  const auto second_half = parse_id_bytes("secret", text.substr(2 * kIdDigits + 1));
  if (!id || !first_half || !second_half) return malformed();
  ClusterKey key{.cluster_id = hex(*id)};
  std::ranges::copy(*second_half, std::ranges::copy(*first_half, key.secret.begin()).out);
  return key;
}

}  // namespace helium::backup
