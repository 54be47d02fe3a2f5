// Tests that JSON fields are read with their types checked, and that errors name the field.

#include "common/wire/json_reader.h"

#include <gtest/gtest.h>

#include "common/base/lsn.h"

namespace helium::wire {
namespace {

TEST(JsonReader, OnlyObjectsAreParsed) {
  EXPECT_TRUE(parse_json_object("{}"));
  for (const char* text : {"", "[]", "1", "{", "{} x"}) EXPECT_FALSE(parse_json_object(text)) << text;
}

TEST(JsonReader, TypesAndRangesAreChecked) {
  const auto object = *parse_json_object(R"({"s": "0/10", "b": true, "n": 65536, "negative": -1, "fraction": 1.5})");
  EXPECT_EQ(json_field<std::string>(object, "s"), "0/10");
  EXPECT_EQ(json_field(object, "s", parse_lsn), Lsn(16));
  EXPECT_EQ(json_field<bool>(object, "b"), true);
  EXPECT_EQ(json_field<uint32_t>(object, "n"), 65536u);
  EXPECT_EQ(json_field<uint16_t>(object, "n").error().message, "field 'n' must be an integer between 0 and 65535");
  for (const char* name : {"s", "b", "negative", "fraction", "absent"})
    EXPECT_FALSE(json_field<uint64_t>(object, name));
  EXPECT_FALSE(json_field<std::string>(object, "n"));
  EXPECT_FALSE(json_field<bool>(object, "n"));
  EXPECT_FALSE(json_field<bool>(nlohmann::json::array(), "b"));
}

TEST(JsonReader, TheFirstErrorIsReportedWithItsPath) {
  const auto object = *parse_json_object(R"({"list": [{"id": 1}, {}, {"id": 3}]})");
  JsonReader reader(object);
  EXPECT_EQ(reader.get_or<uint32_t>("absent", 7), 7u);
  EXPECT_TRUE(reader.status());
  std::vector<uint64_t> ids;
  reader.read_objects("list", [&](JsonReader& element) { ids.push_back(element.get<uint64_t>("id")); });
  reader.reject("a later error");
  EXPECT_EQ(ids, (std::vector<uint64_t>{1, 0}));
  ASSERT_FALSE(reader.status());
  EXPECT_EQ(reader.status().error().message, "list: field 'id' is missing");
}

}  // namespace
}  // namespace helium::wire
