// Decodes arbitrary bytes as a record of any version. The decoder and the views that it returns must stay within the
// input, and every image must be either restored or rejected.

#include "common/base/check.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/long_record.h"

using namespace helium;
using namespace helium::pg;

namespace {

bool within(ByteView part, ByteView whole) {
  return part.empty() || (part.data() >= whole.data() && part.data() + part.size() <= whole.data() + whole.size());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < kWalRecordHeader + 1) return 0;
  const int pg_version = 14 + data[0] % 6;
  Bytes record;
  for (const uint8_t b : std::span(data, size).subspan(1)) record.push_back(static_cast<std::byte>(b));
  peek_block_refs(record, Lsn(kWalPageSize - 8 * data[0]), 64, [](const RelTag&, uint32_t) {});
  store(record.data(), static_cast<uint32_t>(record.size()));  // Otherwise no input would pass the length check.

  const auto decoded = decode_record(record, pg_version);
  const auto shorter = shorten_record(record, pg_version);
  if (!decoded) return 0;
  CHECK(!shorter || decode_record(*shorter, pg_version).value().blocks.size() == decoded->blocks.size());
  std::array<std::byte, kBlockSize> page;
  CHECK(within(decoded->main_data, record));
  for (const BlockRef& block : decoded->blocks) {
    CHECK(within(block.data, record));
    if (!block.image) continue;
    CHECK(within(block.image->bytes, record));
    static_cast<void>(restore_image(*block.image, page));
  }
  CHECK(!record_type_name(decoded->rmgr, decoded->info, pg_version).empty());
  return 0;
}
