// Which bucket is meant, and the keys to it: what the user said, checked.
//
// Errors: kInvalid, with what to do. No message holds a key, a line of the keys' file, or a URL that could have a password.

#pragma once

#include <string>

#include "base/result.h"
#include "store/location.h"

namespace helium::s3 {

struct Bucket {
  std::string endpoint;  // "https://host:port"
  std::string host;      // "host:port"
  std::string region;
  std::string name;
  std::string prefix;  // empty, or ends with '/'
};
Result<Bucket> parse_bucket(const StoreLocation& location);

struct Keys {
  std::string id;
  std::string secret;
  std::string session_token;  // of temporary keys
};
// AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and perhaps AWS_SESSION_TOKEN: from lines NAME=VALUE of a file that only its
// owner may use (names in either case; other lines are skipped), or, without a file, from the environment.
Result<Keys> load_keys(const std::string& file);

}  // namespace helium::s3
