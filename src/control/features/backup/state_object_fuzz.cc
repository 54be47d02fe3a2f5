// Parses arbitrary bytes as a cluster key, an object name and an object, and checks that any text survives a round
// trip.
#include "control/features/backup/state_object.h"

#include "common/base/check.h"
#include "common/base/crc32c.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto key = backup::parse_cluster_key(text))
    CHECK(backup::parse_cluster_key(backup::format_cluster_key(*key)).value() == *key);
  if (const auto name = backup::parse_state_object_name(text))
    CHECK(backup::state_object_key("c", *name).ends_with(text));

  const backup::ClusterKey key{.cluster_id = "c"};
  ByteWriter forged;  // A correct checksum lets the input reach the header's fields and the cipher.
  forged.raw(as_bytes(text));
  forged.u32(crc32c(as_bytes(text)));
  CHECK(!backup::decode_state_object(key, {}, forged.view()));

  const backup::StateObject object{.base_sequence = size, .text = std::string(text)};
  backup::StateObjectEncoder encoder;
  encoder.add(object.text);
  const auto encoded = encoder.finish(key, {}, object.base_sequence, object.time).value();
  CHECK(backup::decode_state_object(key, {}, encoded).value() == object);
  return 0;
}
