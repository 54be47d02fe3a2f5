// Parses the headers and XML documents (using Expat) in S3 responses. The functions are pure and accept arbitrary
// input.
//
// They return kUnavailable if the input is truncated or is not a valid S3 response, because a retry may succeed.
// Source: Amazon S3 API Reference (ListObjectsV2, DeleteObjects, CreateMultipartUpload, CompleteMultipartUpload, Error
// Responses); RFC 9110.

#pragma once

#include <ctime>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/object_store/object_store.h"
#include "common/object_store/s3/s3_config.h"

namespace helium::s3 {

// Splits "Name: value\r\n" into the lower-case name and the value.
std::optional<std::pair<std::string, std::string>> parse_header(std::string_view line);
Result<uint64_t> parse_size(std::string_view text);

struct ContentRange {
  uint64_t begin = 0, end = 0, object_size = 0;  // begin < end <= object_size
};
Result<ContentRange> parse_content_range(std::string_view text);

// The fields of an error response. Each is a short word that is safe to log, or empty if the body lacks it. The rest of
// the body is dropped, because servers echo keys and tokens in it.
struct ErrorResponse {
  std::string code;
  std::string region;  // The bucket's actual region, if the request named a different one.
};
ErrorResponse parse_error_response(std::string_view xml);

struct ListPage {
  std::vector<ObjectInfo> objects;
  std::string next;  // The continuation token, or empty on the last page.
};
Result<ListPage> parse_list_page(std::string_view xml);
Result<std::string> parse_upload_id(std::string_view xml);

// Temporary keys, which consist only of characters that are safe in a header.
struct IssuedKeys {
  Keys keys;
  std::time_t expires_at = 0;
};
Result<IssuedKeys> parse_instance_keys(std::string_view json);     // From the instance metadata service.
Result<IssuedKeys> parse_web_identity_keys(std::string_view xml);  // From AssumeRoleWithWebIdentity.

// These functions check responses that can report a failure despite having status 200.
Status parse_copy(std::string_view xml);
Status parse_completion(std::string_view xml);
Status parse_removals(std::string_view xml);

}  // namespace helium::s3
