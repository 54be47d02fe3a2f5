// Converts TimelineProgress to and from its protobuf message. Include this header only from .cc files, because it pulls
// in protobuf.

#pragma once

#include "broker/broker.pb.h"
#include "common/base/result.h"
#include "common/broker_client/client.h"

namespace helium::broker {

// The gRPC metadata key under which a client sends its token.
inline constexpr const char* kTokenMetadata = "helium-token";

v1::TimelineProgress to_message(const TimelineProgress& progress);
// Validates and converts a message. Returns kInvalid if an id is not 16 bytes long or is all zeros, or if an address
// exceeds 255 bytes.
Result<TimelineProgress> from_message(const v1::TimelineProgress& message);

// Convert the id in a request, which may lack the timeline. Malformed ids give kInvalid.
Result<TenantTimelineId> parse_subscription_filter(const v1::SubscribeRequest& request);
v1::SubscribeRequest make_subscribe_request(const TenantTimelineId& filter);

// Redirects gRPC's log to Helium's log at debug level. Otherwise gRPC would write to stderr in its own format.
// It also stops Debian's build of Abseil from recording the order of all locks, which is slow. Idempotent.
void configure_grpc();

}  // namespace helium::broker
