#include "compute/transfer/copy/keyed_hash.h"

#include <gtest/gtest.h>

#include <set>

namespace helium::transfer {
namespace {

KeyedHash hash_with_key(int byte) { return KeyedHash(Bytes(32, static_cast<std::byte>(byte))); }

TEST(KeyedHash, PermutesTheNumbersOfEachLength) {
  const KeyedHash hash = hash_with_key(1);
  std::set<int> seen;
  int unchanged = 0;
  for (int value = -999; value <= 999; ++value) {
    const std::string text = std::to_string(value), masked = hash.number(text);
    EXPECT_EQ(masked.size(), text.size()) << value;
    EXPECT_EQ(std::to_string(std::stoi(masked)), masked);
    EXPECT_TRUE(seen.insert(std::stoi(masked)).second) << value;
    unchanged += masked == text;
  }
  EXPECT_LT(unchanged, 30);
}

TEST(KeyedHash, ANumberStillFitsItsIntegerType) {
  for (int key = 0; key < 20; ++key) {
    const KeyedHash hash = hash_with_key(key);
    EXPECT_LE(std::stoll(hash.number("32767")), 32767);
    EXPECT_GE(std::stoll(hash.number("-32768")), -32768);
    EXPECT_GT(std::stoll(hash.number("32768")), 32767);
    EXPECT_LE(std::stoll(hash.number("2147483647")), 2147483647);
    EXPECT_NO_THROW(std::stoll(hash.number("-9223372036854775808")));
  }
}

TEST(KeyedHash, EqualNumbersStayEqualAndSpecialOnesStay) {
  const KeyedHash hash = hash_with_key(1);
  EXPECT_EQ(hash.number("1234.50"), hash.number("1234.5"));
  EXPECT_EQ(hash.number("1234.00"), hash.number("1234"));
  EXPECT_NE(hash.number("0.123456"), "0.123456");
  EXPECT_TRUE(hash.number("1.5e+30").ends_with("e+30"));
  for (const char* value : {"0", "NaN", "-Infinity"}) EXPECT_EQ(hash.number(value), value);
  const std::string ones(80, '1');
  EXPECT_EQ(hash.number(ones).find("111111111"), std::string::npos);
}

TEST(KeyedHash, TextKeepsOnlyItsPunctuation) {
  const KeyedHash hash = hash_with_key(1);
  const std::string phone = hash.digits_of_text("(555) 010-1234", {});
  EXPECT_NE(phone, "(555) 010-1234");
  EXPECT_EQ(phone.substr(4, 2) + phone[9], ") -");
  const std::string other = hash.digits_of_text("call Ann, 5", {.max_length = 8});
  EXPECT_EQ(other.size(), 8u);
  EXPECT_EQ(other.find_first_not_of("0123456789"), std::string::npos);
}

TEST(KeyedHash, ResultsDependOnTheKeyAndFollowTheFormat) {
  const KeyedHash hash = hash_with_key(1), other = hash_with_key(2);
  EXPECT_NE(hash.email("a", {}), other.email("a", {}));
  EXPECT_NE(hash.number("123456789"), other.number("123456789"));
  EXPECT_NE(hash.email("a", {}), hash.email("A", {}));
  EXPECT_EQ(hash.email("a", {.ignores_case = true}), hash.email("A", {.ignores_case = true}));
  EXPECT_EQ(hash.uuid("a  ", {.ignores_padding = true}), hash.uuid("a", {}));
  EXPECT_EQ(hash.uuid("a", {}).size(), kUuidLength);
  EXPECT_EQ(hash.email("a", {.max_length = 22}).size(), 22u);
  EXPECT_EQ(hash.name("a", {.max_length = 3}).size(), 3u);
  for (const size_t max_length : {size_t{0}, kUniqueHashLength}) {
    std::set<std::string> names;
    for (int i = 0; i < 2000; ++i) names.insert(hash.name(std::to_string(i), {max_length, true}));
    EXPECT_EQ(names.size(), 2000u);
  }
}

}  // namespace
}  // namespace helium::transfer
