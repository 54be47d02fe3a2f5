// Checks that arbitrary bytes are safe to parse as a manifest or as a list of hot blocks. To get past the checksums,
// the bytes are also used as the fields of a manifest. That manifest must read back unchanged, and must not refer to a
// slot outside the file.

#include <cstdlib>

#include "compute/vfs/warm_start/cache_manifest.h"
#include "compute/vfs/warm_start/hot_blocks.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  using namespace helium::vfs;
  const ByteView bytes = std::as_bytes(std::span(data, size));
  if (const auto hot = decode_hot_blocks(bytes); hot && as_text(encode_hot_blocks(*hot)) != as_text(bytes)) abort();
  if (const auto manifest = CacheManifest::parse(bytes))
    for (uint32_t i = 0; i < manifest->head().relations; ++i) (void)manifest->relation(i);

  ByteReader in(bytes);
  SlotLayout layout{in.u32()};
  if (const uint32_t count = in.u8()) layout.holes[in.u32()] = count;
  SavedRelation relation{{in.u8(), in.u8(), in.u8()}};
  if (in.u8() % 2 != 0) relation.unlogged_sizes[0] = in.u16();
  while (in.remaining() > 0)
    relation.runs.push_back({static_cast<pg::Fork>(in.u8() % 4), false, in.u32(), in.u32(), in.u32()});
  const Bytes encoded = encode_cache_manifest({}, {}, layout, {relation});
  const auto manifest = CacheManifest::parse(encoded);
  if (!manifest) return 0;
  const auto read = manifest->relation(0);
  if (!read) return 0;
  if (*read != relation) abort();
  for (const SavedRun& run : read->runs)
    if (uint64_t{run.slot} + run.count > layout.end) abort();
  return 0;
}
