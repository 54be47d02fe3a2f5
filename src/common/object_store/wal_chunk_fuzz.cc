// Checks that no input makes the decoders of stored WAL and markers crash, and that what they accept survives a round
// trip. The input gets a valid checksum, so that the fuzzer reaches the fields.

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/object_store/marker.h"
#include "common/object_store/wal_chunk.h"
#include "common/object_store/stored_segment.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto range = parse_chunk_name(text)) CHECK(chunk_name(*range) == text);
  (void)decode_chunk(as_bytes(text));
  (void)decode_marker(text);

  ByteWriter object;
  object.raw(as_bytes("HEWALCHK"));
  object.raw(as_bytes(text));
  object.u32(crc32c(object.view()));
  if (const auto chunk = decode_chunk(object.view())) CHECK(decode_chunk(encode_chunk(*chunk)).value() == *chunk);

  constexpr size_t kFrameTableBytes = 128;
  if (size >= kFrameTableBytes) {
    ByteWriter segment;
    for (const uint32_t field : {0x184D2A50, 152, 1, 3, 0, 3, 0}) segment.u32(field);
    segment.raw(as_bytes(text.substr(0, kFrameTableBytes)));
    segment.u32(crc32c(segment.view()));
    segment.raw(as_bytes(text.substr(kFrameTableBytes)));
    (void)decode_segment(3, segment.view());
  }
  (void)decode_segment(3, as_bytes(text));

  const std::string lines = fmt::format("helium marker 1\n{}", text);
  const std::string marker = fmt::format("{}crc32c {:08x}\n", lines, crc32c(as_bytes(lines)));
  if (const auto record = decode_marker(marker)) CHECK(encode_marker(*record) == marker);
  return 0;
}
