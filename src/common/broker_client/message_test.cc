// Tests the conversion and validation of the broker's messages.

#include "common/broker_client/message.h"

#include <gtest/gtest.h>

namespace helium::broker {
namespace {

// Every field has a different value, so that a round trip detects swapped fields.
TimelineProgress sample_progress() {
  TimelineProgress value;
  value.id.tenant.bytes[3] = 7;
  value.id.timeline.bytes[3] = 1;
  value.safekeeper_id = 2;
  value.wal_address = "127.0.0.1:5454";
  value.http_address = "127.0.0.1:7676";
  value.generation = 3;
  value.term = 9;
  value.log_term = 8;
  value.flush_lsn = Lsn(0xFFFFFFFFFFFFFFFF);
  value.commit_lsn = Lsn(64);
  value.timeline_start_lsn = Lsn(16);
  value.backup_lsn = Lsn(32);
  value.remote_consistent_lsn = Lsn(48);
  value.uploaded_lsn = Lsn(40);
  return value;
}

TEST(BrokerMessage, ProgressSurvivesARoundTrip) {
  const Result<TimelineProgress> decoded = from_message(to_message(sample_progress()));
  ASSERT_TRUE(decoded) << decoded.error().message;
  EXPECT_EQ(*decoded, sample_progress());
}

TEST(BrokerMessage, RejectsIdsThatAreZeroOrHaveTheWrongLength) {
  for (const std::string& id : {std::string(16, '\0'), std::string(15, 'a'), std::string(17, 'a')}) {
    auto bad_tenant = to_message(sample_progress());
    bad_tenant.set_tenant_id(id);
    EXPECT_FALSE(from_message(bad_tenant));
    auto bad_timeline = to_message(sample_progress());
    bad_timeline.set_timeline_id(id);
    EXPECT_FALSE(from_message(bad_timeline));
  }
}

TEST(BrokerMessage, LimitsAnAddressTo255Bytes) {
  auto message = to_message(sample_progress());
  message.set_wal_address(std::string(255, 'a'));
  EXPECT_TRUE(from_message(message));
  message.set_wal_address(std::string(256, 'a'));
  EXPECT_FALSE(from_message(message));
}

TEST(BrokerMessage, ASubscriptionFilterSurvivesARoundTrip) {
  const TenantTimelineId id = sample_progress().id;
  EXPECT_EQ(parse_subscription_filter(make_subscribe_request(id)).value(), id);
  EXPECT_EQ(parse_subscription_filter(make_subscribe_request({id.tenant, {}})), (TenantTimelineId{id.tenant, {}}));
}

}  // namespace
}  // namespace helium::broker
