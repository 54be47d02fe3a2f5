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

// The attacker knows one value with its pseudonym, and searches for the pseudonyms of similar values.
TEST(KeyedHash, AKnownValueRevealsNoPartOfASimilarOne) {
  const KeyedHash hash = hash_with_key(1);
  const std::string known = hash.number("5200000.25"), whole = known.substr(0, 7);
  for (const char* similar : {"5200000", "5200000.5", "5200000.26", "-5200000.25", "5200000.25e+30", "5200001.25"})
    EXPECT_FALSE(hash.number(similar).contains(whole)) << similar;

  // Neighboring values keep neither their order, nor their distance, nor any of their characters' positions.
  const auto masks = [&](int value) {
    const std::string text = std::to_string(value);
    return std::vector{hash.number(text), hash.digits_of_text(text, {}), hash.email(text, {}).substr(0, 16),
                       hash.uuid(text, {}).substr(0, 8), hash.name(text, {.max_length = 10, .is_unique = true})};
  };
  std::vector<int> rises(5), equal_starts(5), equal_ends(5);
  std::set<int> distances;
  for (int value = 5'200'000; value < 5'200'200; ++value) {
    const std::vector<std::string> own = masks(value), next = masks(value + 1);
    distances.insert(std::stoi(next[0]) - std::stoi(own[0]));
    for (size_t i = 0; i < own.size(); ++i) {
      rises[i] += next[i] > own[i];
      equal_starts[i] += next[i].front() == own[i].front();
      equal_ends[i] += next[i].back() == own[i].back();
    }
  }
  EXPECT_GT(distances.size(), 195u);
  for (size_t i = 0; i < rises.size(); ++i) {
    EXPECT_NEAR(rises[i], 100, 20) << i;
    EXPECT_LT(std::max(equal_starts[i], equal_ends[i]), 40) << i;
  }
}

TEST(KeyedHash, NumbersWithAFractionStayDifferent) {
  const KeyedHash hash = hash_with_key(1);
  std::set<double> seen;
  for (int value = 0; value < 300; ++value)
    seen.insert(std::stod(hash.number(std::to_string(value / 10) + "." + std::to_string(value % 10))));
  EXPECT_EQ(seen.size(), 300u);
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
