// KeyedHash replaces values with pseudonyms that are shaped as email addresses, names, numbers or UUIDs.
//
// Equal values get equal pseudonyms under one key, so joins and foreign keys keep working. Without the key, a pseudonym
// cannot be computed from a guessed value. Numbers are permuted, so different numbers stay different. Values are fields
// of COPY's text format, and the results need no escaping. The functions are pure and thread safe.
// Source: RFC 2104 (HMAC), RFC 9562 (UUID), and Black and Rogaway, "Ciphers with Arbitrary Finite Domains" (2002) for
// the Feistel network and cycle walking.

#pragma once

#include <string>
#include <string_view>

#include "common/base/sha256.h"

namespace helium::transfer {

// Describes the values of a column. Columns that join must use the same format.
struct HashFormat {
  size_t max_length = 0;  // In characters. 0 means no limit.
  bool is_unique = false;
  bool ignores_case = false;
  bool ignores_padding = false;  // True for character(n), whose trailing spaces have no meaning.
  friend bool operator==(const HashFormat&, const HashFormat&) = default;
};

// The characters that a pseudonym needs besides its hash, and the number of hash characters (of 5 bits each) that a
// unique column needs at least.
inline constexpr size_t kEmailSuffixLength = 12, kUuidLength = 36, kUniqueHashLength = 10;

class KeyedHash {
 public:
  explicit KeyedHash(Bytes key) : key_(std::move(key)) {}

  // Returns a hash with a key of its own for the columns that have this name as their group. What someone learns about
  // the pseudonyms of one group says nothing about those of another.
  KeyedHash for_group(std::string_view name) const;

  // Returns "HASH@example.com". `format.max_length` must be 0 or above kEmailSuffixLength.
  std::string email(std::string_view value, const HashFormat& format) const;
  // Returns two words. In a unique column, a hash follows them.
  std::string name(std::string_view value, const HashFormat& format) const;
  // All spellings of one UUID get the same UUID, each with its own punctuation and case.
  std::string uuid(std::string_view value, const HashFormat& format) const;
  // Permutes a value of a numeric type. The result has the same sign and the same numbers of digits before and after
  // the point, and it fits the same integer types. 0, NaN and the infinities do not change.
  std::string number(std::string_view value) const;
  // Permutes the digits of a text, such as a phone number, and keeps its punctuation. A text that contains anything
  // else, such as letters, is replaced by up to 20 digits.
  std::string digits_of_text(std::string_view value, const HashFormat& format) const;

 private:
  Sha256::Digest digest(std::string_view purpose, std::string_view value, const HashFormat& format) const;
  // A permutation of the digit strings of each length. Each `tweak` selects another one.
  std::string permute(std::string digits, std::string_view tweak) const;

  const Bytes key_;
};

}  // namespace helium::transfer
