#include "common/pg/files/data_dir.h"

#include <fmt/format.h>

#include <charconv>
#include <ctime>

#include "common/base/ids.h"
#include "common/base/pg_version.h"

namespace helium::pg {

std::optional<uint32_t> parse_decimal(std::string_view text) {
  if (text.empty() || (text.size() > 1 && text[0] == '0')) return std::nullopt;
  uint32_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

std::string database_dir(uint32_t spcnode, uint32_t dbnode, int pg_version, uint32_t catalog_version) {
  if (spcnode == kGlobalTablespace) return "global";
  const std::string tablespace = spcnode == kDefaultTablespace
                                     ? "base"
                                     : fmt::format("pg_tblspc/{}/PG_{}_{}", spcnode, pg_version, catalog_version);
  return dbnode == 0 ? tablespace : fmt::format("{}/{}", tablespace, dbnode);
}

std::string rel_file_name(const RelFile& file) {
  const std::string tag = to_string(file.rel), name = tag.substr(tag.rfind('/') + 1);
  return file.segno == 0 ? name : fmt::format("{}.{}", name, file.segno);
}

Result<int> parse_version_file(std::string_view text) {
  text = text.substr(0, text.find('\n')).substr(0, 8);
  if (const int version = static_cast<int>(parse_decimal(text).value_or(0)); is_supported_pg_version(version))
    return version;
  return fail(ErrorCode::kInvalid,
              fmt::format("the cluster uses PostgreSQL {}, but Helium supports only versions {} to {}", text,
                          kOldestPgVersion, kNewestPgVersion),
              "Upgrade an older cluster with pg_upgrade first, or copy the data with pg_dump and pg_restore.");
}

void assign_new_identity(ControlFile& control) {
  control.set_system_identifier(static_cast<uint64_t>(std::time(nullptr)) << 32 | (random_u64() & 0xFFFFFFFF));
  std::array<std::byte, 32> nonce;
  for (size_t half = 0; half < 2; ++half) std::memcpy(nonce.data() + 16 * half, random_id_bytes().data(), 16);
  control.set_mock_authentication_nonce(nonce);
}

}  // namespace helium::pg
