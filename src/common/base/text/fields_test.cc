// Goal: declared fields survive both conversions, and an error names its field without quoting the value.

#include "common/base/text/fields.h"

#include <gtest/gtest.h>

#include "common/base/text/json.h"

namespace helium {
namespace {

BOOST_DEFINE_ENUM_CLASS(SampleKind, kPlain, kRestoreTable)

struct SampleAddress {
  uint16_t port = 0;
  std::optional<Lsn> lsn{};
};
HELIUM_REQUIRED_FIELDS(SampleAddress, port, lsn)

struct SampleMessage {
  TenantId tenant{};
  SampleKind kind = SampleKind::kPlain;
  int count = 7;
  std::vector<SampleAddress> addresses{};
};
HELIUM_FIELDS(SampleMessage, (tenant_id, tenant), kind, count, addresses)

TEST(Fields, AllKindsOfMembersAreReadAndWritten) {
  const nlohmann::json text = parse_json(R"({"tenant_id": "0123456789abcdef0123456789abcdef", "kind": "restore_table",
                                             "count": -1, "addresses": [{"port": 65535}, {"port": 1, "lsn": "0/10"}]})");
  const auto message = text.get<SampleMessage>();
  EXPECT_TRUE(message.kind == SampleKind::kRestoreTable && message.addresses.at(1).lsn == Lsn(16));
  EXPECT_EQ(nlohmann::json(message).dump(), text.dump());
  EXPECT_EQ(parse_json(R"({"later": 1})").get<SampleMessage>().count, 7);
}

TEST(Fields, IntegersInListsAndMapsMustFit) {
  using Nested = std::map<std::string, std::map<uint8_t, std::vector<uint8_t>>>;
  const auto read = [](const std::string& pair) {
    return get_field<Nested>(parse_json(R"({"a": {"b": [)" + pair + "]}}"), "a");
  };
  EXPECT_EQ(read("[1, [255]]").at("b").at(1).at(0), 255);
  for (const char* pair : {"[256, []]", "[1, [256]]", "[1, [-1]]", "[1, [1e65]]"})
    EXPECT_THROW(read(pair), FieldError) << pair;
}

TEST(Fields, AnErrorNamesTheField) {
  const auto error_of = [](const std::string& text) -> std::string {
    try {
      return nlohmann::json(parse_json(text).get<SampleMessage>()).dump();
    } catch (const nlohmann::json::exception& error) {
      return error.what();
    }
  };
  for (const std::string port : {"65536", "-1", "1e300", "true", "null"})
    EXPECT_EQ(error_of(R"({"addresses": [{"port": )" + port + "}]}"),
              "addresses.port must be an integer from 0 to 65535");
  EXPECT_EQ(error_of(R"({"addresses": [{}]})"), "addresses.port is missing");
  EXPECT_EQ(error_of(R"({"tenant_id": "secret"})"), "tenant_id has the wrong type or form");
  EXPECT_TRUE(error_of(R"({"kind": "other"})").starts_with("kind must be one of plain, restore_table"));
  EXPECT_EQ(error_of("[]"), "the value must be an object");
}

}  // namespace
}  // namespace helium
