// Parses arbitrary bytes as a peer's message and validates it with from_message(). An accepted message must survive a
// round trip.

#include "common/base/check.h"
#include "common/broker_client/message.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::broker;
  v1::TimelineProgress message;
  if (message.ParseFromArray(data, static_cast<int>(size))) {
    if (const auto progress = from_message(message)) CHECK(*from_message(to_message(*progress)) == *progress);
  }
  v1::SubscribeRequest request;
  if (request.ParseFromArray(data, static_cast<int>(size))) static_cast<void>(parse_subscription_filter(request));
  return 0;
}
