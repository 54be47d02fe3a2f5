// Parses and validates the user's S3 configuration, which consists of the bucket and the access keys.
//
// The functions fail with kInvalid and usually a hint that explains the fix. Messages never contain a key, a line of
// the keys file, or a URL that could include a password.

#pragma once

#include <string>
#include <variant>

#include "common/base/result.h"
#include "common/object_store/location.h"

namespace helium::s3 {

struct Bucket {
  std::string endpoint;  // "https://host:port"
  std::string host;      // "host:port"
  std::string region;
  std::string name;
  std::string prefix;  // Empty, or ends with '/'.
};
Result<Bucket> parse_bucket(const StoreLocation& location);

struct Keys {
  std::string id;
  std::string secret;
  std::string session_token;  // Set only for temporary keys.
  friend bool operator==(const Keys&, const Keys&) = default;
};

// Describes where temporary keys come from. If `token_file` is empty, the role is that of the machine.
struct Role {
  std::string arn;                     // AWS_ROLE_ARN
  std::string token_file;              // AWS_WEB_IDENTITY_TOKEN_FILE
  std::string token_service_endpoint;  // AWS_ENDPOINT_URL_STS, which is optional
  std::string metadata_endpoint;       // AWS_EC2_METADATA_SERVICE_ENDPOINT
  friend bool operator==(const Role&, const Role&) = default;
};

// Loads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and the optional AWS_SESSION_TOKEN, or else the variables of a role.
// They come from `file`, or from the environment if `file` is empty. The file must be accessible only to its owner. It
// contains NAME=VALUE lines with case-insensitive names, and other lines are ignored.
Result<std::variant<Keys, Role>> load_credentials(const std::string& file);

}  // namespace helium::s3
