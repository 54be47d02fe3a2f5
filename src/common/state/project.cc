#include "common/state/project.h"

#include <fmt/format.h>

#include "common/base/ids.h"
#include "common/base/sha256.h"

namespace helium::state {

std::string readable_id(std::string_view prefix, std::string_view seed) {
  // Never change these lists, because endpoint ids are derived from them and are not stored.
  constexpr const char* kAdjectives[] = {"bold", "calm", "cool", "deep",  "early", "fair", "green", "high",
                                         "late", "mild", "pale", "quiet", "red",   "soft", "warm",  "wide"};
  constexpr const char* kNouns[] = {"bird", "cloud", "dawn", "field", "hill", "lake", "leaf", "moon",
                                    "rain", "river", "sky",  "snow",  "star", "sun",  "wave", "wind"};
  const Sha256::Digest digest = Sha256().add(as_bytes(seed)).finish();
  const auto* bytes = reinterpret_cast<const uint8_t*>(digest.data());
  return fmt::format("{}-{}-{}-{}", prefix, kAdjectives[bytes[0] % 16], kNouns[bytes[0] / 16], hex({bytes + 1, 6}));
}

}  // namespace helium::state
