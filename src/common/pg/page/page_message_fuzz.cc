// Checks that no payload makes the page message decoder or clamp_fsm_page() access memory out of bounds. The input is
// decoded as it is and again with a correct HMAC appended. An accepted message must survive a round trip.

#include "common/base/check.h"
#include "common/pg/page/free_space_map.h"
#include "common/pg/page/page_message.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const pg::AuxiliaryKey key{std::byte{7}};
  Bytes bytes(reinterpret_cast<const std::byte*>(data), reinterpret_cast<const std::byte*>(data) + size);
  pg::PageMessage message, again;
  (void)pg::decode_page_message(bytes, key, message);
  const auto code = pg::auxiliary_hmac(key, as_bytes(pg::kPageMessagePrefix), bytes);
  bytes.insert(bytes.end(), code.begin(), code.end());
  if (pg::decode_page_message(bytes, key, message) != pg::AuxiliaryDecodeStatus::kValid) return 0;
  const pg::EncodedPageMessage encoded = pg::encode_page_message(message, key);
  CHECK(pg::decode_page_message(encoded.view().subspan(pg::kPageMessagePayloadAt), key, again) ==
        pg::AuxiliaryDecodeStatus::kValid);
  CHECK(again == message);
  pg::clamp_fsm_page(message.page, message.blkno, message.rel.relnode);
  return 0;
}
