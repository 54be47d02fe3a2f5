#include "common/object_store/s3/s3_config.h"

#include <fmt/format.h>
#include <strings.h>
#include <sys/stat.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <cstring>
#include <optional>

#include "common/io/root_helper.h"
#include "common/object_store/object_store.h"

namespace helium::s3 {
namespace {

struct Variables : Keys, Role {};
constexpr std::pair<const char*, std::string Variables::*> kVariableNames[] = {
    {"AWS_ACCESS_KEY_ID", &Variables::id},
    {"AWS_SECRET_ACCESS_KEY", &Variables::secret},
    {"AWS_SESSION_TOKEN", &Variables::session_token},
    {"AWS_ROLE_ARN", &Variables::arn},
    {"AWS_WEB_IDENTITY_TOKEN_FILE", &Variables::token_file},
    {"AWS_ENDPOINT_URL_STS", &Variables::token_service_endpoint},
    {"AWS_EC2_METADATA_SERVICE_ENDPOINT", &Variables::metadata_endpoint}};

std::unexpected<Error> invalid(std::string message, std::string hint = {}) {
  return fail(ErrorCode::kInvalid, std::move(message), std::move(hint));
}

// Returns whether `text` is non-empty and consists only of letters, digits and characters from `others`.
bool is_word(std::string_view text, std::string_view others) {
  return !text.empty() && std::ranges::all_of(text, [&](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) || others.contains(c);
  });
}

// Returns the part before the first `separator`, and leaves the part after it in `remaining`.
std::string_view take_until(std::string_view& remaining, std::string_view separator) {
  const std::string_view first = remaining.substr(0, remaining.find(separator));
  remaining.remove_prefix(std::min(remaining.size(), first.size() + separator.size()));
  return first;
}

std::string trimmed(std::string_view text) {
  constexpr std::string_view kAround = " \t\r\"'";
  text.remove_prefix(std::min(text.size(), text.find_first_not_of(kAround)));
  return std::string(text.substr(0, text.find_last_not_of(kAround) + 1));
}

Result<Variables> read_variables(const std::string& file) {
  struct stat status{};
  if (const Fd opened = open_granted(file); !opened || ::fstat(opened.get(), &status) != 0)
    return invalid(fmt::format("could not read the S3 keys file '{}': {}", file, std::strerror(errno)));
  if (!S_ISREG(status.st_mode)) return invalid(fmt::format("the S3 keys file '{}' is not a regular file", file));
  if ((status.st_mode & 0077) != 0) {
    return invalid(fmt::format("the S3 keys file '{}' is accessible to other users", file),
                   fmt::format("Run chmod 600 '{}'.", file));
  }
  const Result<std::string> text = read_granted_file(file);
  if (!text) return invalid("could not read the S3 keys file: " + text.error().message);
  Variables variables;
  for (std::string_view remaining = *text; !remaining.empty();) {
    std::string_view line = take_until(remaining, "\n");
    const std::string found = trimmed(take_until(line, "="));
    for (const auto& [name, member] : kVariableNames) {
      if (::strcasecmp(found.c_str(), name) != 0) continue;
      if (!(variables.*member).empty())
        return invalid(fmt::format("the S3 keys file '{}' sets {} twice", file, name),
                       "Keep only one set of keys in the file.");
      variables.*member = trimmed(line);
    }
  }
  return variables;
}

// Returns "HOST[:PORT]", or nothing if `url` has another scheme than http or https, a user or a path.
std::optional<std::string_view> host_of(std::string_view url) {
  const std::string_view scheme = take_until(url, "://");
  const std::string_view host = take_until(url, "/");
  if ((scheme != "http" && scheme != "https") || !is_word(host, "._-:[]") || !url.empty()) return std::nullopt;
  return host;
}

std::string without_final_slash(std::string url) {
  if (url.ends_with('/')) url.pop_back();
  return url;
}

Result<Role> checked_role(Role role) {
  if (role.arn.empty() != role.token_file.empty())
    return invalid("AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE must be set together");
  if (!role.token_file.empty() && !role.token_file.starts_with('/'))
    return invalid("AWS_WEB_IDENTITY_TOKEN_FILE must be an absolute path");
  for (const auto& [name, url] : {std::pair("AWS_ENDPOINT_URL_STS", &role.token_service_endpoint),
                                  std::pair("AWS_EC2_METADATA_SERVICE_ENDPOINT", &role.metadata_endpoint)}) {
    if (!url->empty() && !host_of(*url))
      return invalid(fmt::format("{} must be https://HOST[:PORT] or http://HOST[:PORT]", name));
    *url = without_final_slash(*url);
  }
  return role;
}

}  // namespace

Result<Bucket> parse_bucket(const StoreLocation& location) {
  Bucket bucket;
  std::string_view remaining = location.text;
  if (take_until(remaining, "://") != "s3")
    return invalid("--object-store must be a directory or s3://BUCKET/PREFIX",
                   "Pass the server's URL with --s3-endpoint.");
  bucket.name = take_until(remaining, "/");
  if (!is_word(bucket.name, "._-") || bucket.name.size() < 3 || bucket.name.size() > 63) {
    return invalid("invalid bucket name in --object-store",
                   "A bucket name consists of 3 to 63 letters, digits, '.', '_' and '-'.");
  }
  if (remaining.ends_with('/')) remaining.remove_suffix(1);
  if (!remaining.empty()) {
    if (!check_object_key(remaining)) {
      return invalid("invalid prefix in --object-store",
                     "A prefix consists of components that are separated by a single '/'. A component may contain "
                     "letters, digits and '_.=-', and must not begin with '.'.");
    }
    bucket.prefix = std::string(remaining) + "/";
  }

  if (location.s3.endpoint.empty())
    return invalid("an s3:// object store requires --s3-endpoint",
                   "Pass the server's URL, such as https://s3.eu-west-1.amazonaws.com.");
  const std::optional<std::string_view> host = host_of(location.s3.endpoint);
  if (!host)
    return invalid("--s3-endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without a user, bucket or path");
  bucket.host = *host;
  bucket.endpoint = without_final_slash(location.s3.endpoint);

  bucket.region = location.s3.region.empty() ? "us-east-1" : location.s3.region;
  if (!is_word(bucket.region, "_-")) return invalid("--s3-region must be a region name such as eu-west-1");
  return bucket;
}

Result<std::variant<Keys, Role>> load_credentials(const std::string& file) {
  Variables variables;
  if (!file.empty()) {
    HELIUM_ASSIGN(variables, read_variables(file));
  }
  for (const auto& [name, member] : kVariableNames) {
    if (const char* value = file.empty() ? std::getenv(name) : nullptr) variables.*member = value;
    if (member != &Variables::token_file &&
        std::ranges::any_of(variables.*member, [](char c) { return c <= ' ' || c > '~'; })) {
      return invalid(fmt::format("{} contains a space or another invalid character", name));
    }
  }
  if (!variables.id.empty() && !variables.secret.empty()) return Keys(variables);
  const bool names_a_role = !(variables.arn + variables.token_file + variables.metadata_endpoint).empty();
  if (names_a_role && variables.id.empty() && variables.secret.empty()) return checked_role(variables);
  if (!file.empty())
    return invalid(fmt::format(
        "the S3 keys file '{}' must contain the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...", file));
  return invalid("no S3 keys are configured",
                 "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --s3-keys-file. To use this machine's role, "
                 "set AWS_EC2_METADATA_SERVICE_ENDPOINT=http://169.254.169.254.");
}

}  // namespace helium::s3
