// Applies arbitrary text as a safekeeper's list of timelines. A refused response must change nothing, because a
// timeline that is missing from the listing counts as lost.

#include "common/base/check.h"
#include "common/base/text/json.h"
#include "control/clients/safekeeper_listing.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using nlohmann::json;
  const json value = helium::try_parse_json({reinterpret_cast<const char*>(data), size});
  if (value.is_discarded() || size > 1000) return 0;  // The limit bounds the depth of the value.
  const json entry{{"tenant_id", std::string(32, '1')}, {"timeline_id", std::string(32, '2')}, {"state", "active"}};
  // The fuzzer would need long to find the names of the fields, so the input is tried as their values.
  for (const char* path : {"", "/cursor", "/is_complete", "/timelines", "/timelines/1", "/timelines/0/state",
                           "/timelines/0/generation", "/timelines/0/flush_lsn", "/timelines/0/membership"}) {
    json response{{"cursor", "next"}, {"is_complete", true}, {"timelines", json::array({entry})}};
    response[json::json_pointer(path)] = value;
    helium::clients::SafekeeperListing listing;
    listing.timelines[{}] = {};
    if (listing.apply(response)) continue;
    CHECK(listing.cursor == "none" && listing.changed.empty() && listing.timelines.size() == 1);
  }
  return 0;
}
