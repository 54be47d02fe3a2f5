#include "common/state/project.h"

#include <fmt/format.h>

#include "common/base/ids.h"
#include "common/base/sha256.h"
#include "common/base/timestamp.h"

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

std::string rfc3339(UnixMillis time) {
  const std::string formatted = format_timestamp(Timestamp(std::chrono::seconds(time / 1000)));
  return fmt::format("{}T{}.{:03}Z", formatted.substr(0, 10), formatted.substr(11, 8), time % 1000);
}

}  // namespace helium::state
