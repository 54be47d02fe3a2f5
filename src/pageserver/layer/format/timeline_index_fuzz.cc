// Decodes arbitrary bytes as a timeline index. The result must be an error, or a value that survives being encoded and
// decoded again. The same bytes are also passed to decode_claim(), which parses the object that records a tenant's
// owner, and are applied to a layout as edits.

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/layer/format/timeline_index.h"
#include "pageserver/layer/format/layout_encoding.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  Bytes bytes(size);
  std::copy_n(reinterpret_cast<const std::byte*>(data), size, bytes.begin());
  if (size >= layer::kTimelineIndexFixedSize + 4) {  // make the input pass the magic, size and checksum checks
    store(&bytes[0], layer::kTimelineIndexMagic);
    store(&bytes[4], static_cast<uint16_t>(2 - data[4] % 2));
    store(&bytes[8], static_cast<uint64_t>(size));
    store(&bytes[size - 4], crc32c(ByteView(bytes).first(size - 4)));
  }
  const auto index = layer::decode_timeline_index(bytes);
  if (index) CHECK(layer::decode_timeline_index(layer::encode_timeline_index(*index)) == *index);
  if (layer::Layout layout; layer::apply_edits(std::as_bytes(std::span(data, size)), layout.partitions))
    CHECK(layout.check(Lsn::max()).has_value() == layout.check_changes(Lsn::max(), {}, Lsn()).has_value());
  (void)layer::decode_claim(std::as_bytes(std::span(data, size)));
  return 0;
}
