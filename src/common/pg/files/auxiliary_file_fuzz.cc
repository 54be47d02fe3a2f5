// Checks that no payload makes the decoder read out of bounds. The input is decoded as it is and again with a correct
// HMAC appended. An accepted message must encode back to the same bytes.

#include <algorithm>

#include "common/base/check.h"
#include "common/pg/files/auxiliary_file.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const pg::AuxiliaryKey key{std::byte{7}};
  Bytes bytes(reinterpret_cast<const std::byte*>(data), reinterpret_cast<const std::byte*>(data) + size);
  (void)pg::auxiliary_kind(as_text(bytes));
  pg::AuxiliaryMessage message;
  (void)pg::decode_auxiliary_message(bytes, key, message);
  const auto code = pg::auxiliary_hmac(key, bytes, {});
  bytes.insert(bytes.end(), code.begin(), code.end());
  if (pg::decode_auxiliary_message(bytes, key, message) != pg::AuxiliaryDecodeStatus::kValid) return 0;
  const Bytes again = pg::encode_auxiliary_message(message, key);
  const ByteView payload = ByteView(again).subspan(pg::kLogicalMessageHeaderSize + pg::kAuxiliaryPrefix.size() + 1);
  CHECK(std::ranges::equal(payload, bytes));
  return 0;
}
