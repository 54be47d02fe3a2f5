// Decides which options of foreign servers, wrappers and tables, and which settings of roles and databases, count as
// secrets. An untrusted copy of a branch loses them, and a diff leaves them out, so that it neither shows them nor
// reports their removal (docs/concepts/roles.md#secrets-on-a-copy). The function is pure.

#pragma once

#include <string>

namespace helium::pg {

// Returns an SQL expression for the elements of `array` that are no secrets, in their order, or NULL if there are none.
// `array` is an SQL expression for a text array whose elements have the form "name=value".
inline std::string without_secret_options(const std::string& array) {
  const std::string secret_name =
      "^[^=]*(secret[^=]*|pass(word|wd|phrase)|pwd|token|credentials?|key)=|^([^=]*[._])?pass=";
  // A connection string or a URL with a password.
  const std::string secret_value = "=.*((password|pwd) *=|://[^/@]*:[^/@]*@)";
  return "(SELECT array_agg(option ORDER BY number) FROM unnest(" + array +
         ") WITH ORDINALITY o (option, number) WHERE option !~* '" + secret_name + "|" + secret_value + "')";
}

}  // namespace helium::pg
