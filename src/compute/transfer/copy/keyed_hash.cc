#include "compute/transfer/copy/keyed_hash.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace helium::transfer {
namespace {

constexpr std::array<std::string_view, 32> kFirstWords{
    "Alder", "Amber", "Aspen", "Basil", "Bay",   "Birch", "Briar", "Cedar", "Clover", "Coral",  "Dale",
    "Elm",   "Fern",  "Flint", "Hazel", "Heath", "Holly", "Iris",  "Ivy",   "Jade",   "Laurel", "Linden",
    "Maple", "Olive", "Opal",  "Pearl", "Reed",  "River", "Rowan", "Sage",  "Violet", "Willow"};
constexpr std::array<std::string_view, 32> kSecondWords{
    "Bank",  "Bridge", "Brook", "Cliff",  "Creek", "Dune",  "Field", "Ford",  "Forest", "Glade", "Glen",
    "Grove", "Harbor", "Hill",  "Lake",   "Lane",  "Marsh", "Mead",  "Mill",  "Moor",   "Park",  "Peak",
    "Pond",  "Ridge",  "Shore", "Spring", "Stone", "Vale",  "Wall",  "Wells", "Wood",   "Yard"};
constexpr size_t kEmailHashLength = 16, kNameHashLength = 14, kReplacementDigits = 20, kUuidDigits = 32;
constexpr std::string_view kUuidAlphabet = "0123456789abcdef", kUuidPunctuation = "{-} ";
constexpr std::string_view kCanonicalUuid = "00000000-0000-0000-0000-000000000000";
constexpr int kFeistelRounds = 10;

bool is_decimal_digit(char c) { return c >= '0' && c <= '9'; }

// Returns `length` lowercase letters and digits. It leaves the first two bytes of the digest for other uses.
std::string hash_characters(const Sha256::Digest& digest, size_t length) {
  std::string text;
  for (size_t i = 0; i < length; ++i)
    text += "abcdefghijklmnopqrstuvwxyz234567"[std::to_integer<size_t>(digest.at(i + 2)) % 32];
  return text;
}

size_t within_limit(size_t length, size_t max_length) {
  return max_length == 0 ? length : std::min(length, max_length);
}

std::string_view without_padding(std::string_view value, const HashFormat& format) {
  return format.ignores_padding ? value.substr(0, value.find_last_not_of(' ') + 1) : value;
}

// Returns the 32 digits of a UUID in lower case, or an empty string if `text` is no UUID. It accepts more places for
// punctuation than PostgreSQL's uuid_in() does.
std::string uuid_digits(std::string_view text) {
  std::string digits;
  for (const char c : text) {
    if (kUuidPunctuation.contains(c)) continue;
    digits += c >= 'A' && c <= 'F' ? char(c - 'A' + 'a') : c;
    if (!kUuidAlphabet.contains(digits.back())) return "";
  }
  return digits.size() == kUuidDigits ? digits : "";
}

// Returns `pattern`, which is a UUID, with other digits. They are in upper case if the pattern has such a letter.
std::string spell_uuid(std::string_view digits, std::string_view pattern) {
  const bool is_upper_case = pattern.find_first_of("ABCDEF") != pattern.npos;
  std::string text(pattern);
  size_t next = 0;
  for (char& c : text) {
    if (kUuidPunctuation.contains(c)) continue;
    c = digits.at(next++);
    if (is_upper_case && !is_decimal_digit(c)) c = char(c - 'a' + 'A');
  }
  return text;
}

// Returns how many of smallint, integer and bigint are too small for the number with these digits.
int integer_size_class(std::string_view digits, bool is_negative) {
  int exceeded = 0;
  for (std::string limit : {"32767", "2147483647", "9223372036854775807"}) {
    if (is_negative) ++limit.back();
    exceeded += digits.size() > limit.size() || (digits.size() == limit.size() && digits > limit);
  }
  return exceeded;
}

}  // namespace

Sha256::Digest KeyedHash::digest(std::string_view purpose, std::string_view value, const HashFormat& format) const {
  std::string text(without_padding(value, format));
  if (format.ignores_case)
    std::ranges::transform(text, text.begin(), [](char c) { return c >= 'A' && c <= 'Z' ? char(c - 'A' + 'a') : c; });
  return hmac_sha256(key_, {as_bytes(purpose), as_bytes(text)});
}

KeyedHash KeyedHash::for_group(std::string_view name) const {
  const Sha256::Digest key = digest("group:", name, {});
  return KeyedHash(Bytes(key.begin(), key.end()));
}

std::string KeyedHash::email(std::string_view value, const HashFormat& format) const {
  const size_t length = within_limit(kEmailHashLength + kEmailSuffixLength, format.max_length) - kEmailSuffixLength;
  return hash_characters(digest("email:", value, format), length) + "@example.com";
}

std::string KeyedHash::name(std::string_view value, const HashFormat& format) const {
  const Sha256::Digest hash = digest("name:", value, format);
  std::string text = fmt::format("{} {}", kFirstWords[std::to_integer<size_t>(hash[0]) % kFirstWords.size()],
                                 kSecondWords[std::to_integer<size_t>(hash[1]) % kSecondWords.size()]);
  if (!format.is_unique) return text.substr(0, within_limit(text.size(), format.max_length));
  text += " " + hash_characters(hash, kNameHashLength);
  if (text.size() == within_limit(text.size(), format.max_length)) return text;
  return hash_characters(hash, within_limit(kNameHashLength, format.max_length));
}

std::string KeyedHash::uuid(std::string_view value, const HashFormat& format) const {
  const std::string digits = uuid_digits(value);
  Sha256::Digest hash = digest("uuid:", digits.empty() ? value : spell_uuid(digits, kCanonicalUuid), format);
  hash[6] = (hash[6] & std::byte{0x0F}) | std::byte{0x40};  // Version 4.
  hash[8] = (hash[8] & std::byte{0x3F}) | std::byte{0x80};  // The variant of RFC 9562.
  std::string text;
  for (size_t i = 0; i < kUuidDigits / 2; ++i) text += fmt::format("{:02x}", std::to_integer<int>(hash[i]));
  return spell_uuid(text, digits.empty() ? kCanonicalUuid : without_padding(value, format));
}

std::string KeyedHash::permute(std::string digits, std::string_view tweak) const {
  const Sha256::Digest subkey = digest("number:", fmt::format("{} {}", digits.size(), tweak), {});
  if (digits.size() == 1) {  // One digit has no two halves. Its result is its rank among the hashes of all ten.
    const auto hash_of = [&](char digit) { return Sha256().add(subkey).add(as_bytes({&digit, 1})).finish(); };
    const Sha256::Digest own = hash_of(digits[0]);
    char rank = '0';
    for (char other = '0'; other <= '9'; ++other) rank += hash_of(other) < own;
    return {rank};
  }
  constexpr size_t kDigitsPerHash = Sha256::kSize / 2;
  const size_t middle = digits.size() / 2;
  for (int round = 0; round < kFeistelRounds; ++round) {
    // Each round adds a hash of one half to the other half, digit by digit.
    const size_t begin = round % 2 == 0 ? 0 : middle, end = round % 2 == 0 ? middle : digits.size();
    const std::string_view other =
        std::string_view(digits).substr(round % 2 == 0 ? middle : 0, digits.size() - (end - begin));
    const char round_byte = static_cast<char>(round);
    Sha256::Digest hash = Sha256().add(subkey).add(as_bytes({&round_byte, 1})).add(as_bytes(other)).finish();
    for (size_t i = 0; begin + i < end; ++i) {
      if (i > 0 && i % kDigitsPerHash == 0) hash = Sha256().add(subkey).add(hash).finish();
      const int summand = load<uint16_t>(&hash[2 * (i % kDigitsPerHash)]);
      digits[begin + i] = static_cast<char>('0' + (digits[begin + i] - '0' + summand) % 10);
    }
  }
  return digits;
}

std::string KeyedHash::number(std::string_view value) const {
  const bool is_negative = value.starts_with('-');
  std::string_view rest = value.substr(is_negative);
  const auto take_digits = [&] {
    const std::string_view digits = rest.substr(0, rest.find_first_not_of("0123456789"));
    rest.remove_prefix(digits.size());
    return std::string(digits);
  };
  std::string whole = take_digits(), fraction;
  if (rest.starts_with('.')) {
    rest.remove_prefix(1);
    fraction = take_digits();
  }
  // Applying the permutation until the result is acceptable gives a permutation of the acceptable values.
  // Each part depends on the other one and on the rest, so a known 52.5 reveals nothing about 52.25, -52.5 or 52.5e+30.
  const auto tweak = [&](const char* part, const std::string& other) {
    return fmt::format("{} {} {} {}", part, other, is_negative, rest);
  };
  fraction.erase(fraction.find_last_not_of('0') + 1);  // 1.50 equals 1.5.
  while (!fraction.empty() && (fraction = permute(std::move(fraction), tweak("after", whole))).back() == '0') continue;
  if (!whole.empty() && whole[0] != '0') {
    const int size_class = integer_size_class(whole, is_negative);
    do {
      whole = permute(std::move(whole), tweak("before", fraction));
    } while (whole[0] == '0' || integer_size_class(whole, is_negative) != size_class);
  }
  return fmt::format("{}{}{}{}{}", is_negative ? "-" : "", whole, fraction.empty() ? "" : ".", fraction, rest);
}

std::string KeyedHash::digits_of_text(std::string_view value, const HashFormat& format) const {
  std::string text(without_padding(value, format)), digits;
  if (text.find_first_not_of("0123456789 +-()./:,#") != text.npos) {
    const Sha256::Digest hash = digest("digits:", value, format);
    for (size_t i = 0; i < within_limit(kReplacementDigits, format.max_length); ++i)
      digits += static_cast<char>('0' + std::to_integer<int>(hash[i]) % 10);
    return digits;
  }
  std::ranges::copy_if(text, std::back_inserter(digits), is_decimal_digit);
  if (digits.empty()) return text;
  digits = permute(std::move(digits), "text");
  size_t next = 0;
  for (char& c : text) {
    if (is_decimal_digit(c)) c = digits[next++];
  }
  return text;
}

}  // namespace helium::transfer
