// What an S3 server says, read: headers and XML documents (by Expat). Pure; any bytes may come.
//
// Errors: kUnavailable: it is not what S3 would say, or was cut off; asking again may help.
// Source: Amazon S3 API Reference (ListObjectsV2, DeleteObjects, CreateMultipartUpload, CompleteMultipartUpload, Error
// Responses); RFC 9110.

#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "store/object_store.h"

namespace helium::s3 {

// "Name: value\r\n"; the name in lower case.
std::optional<std::pair<std::string, std::string>> parse_header(std::string_view line);
Result<uint64_t> parse_size(std::string_view text);

struct ContentRange {
  uint64_t begin = 0, end = 0, object_size = 0;  // begin < end <= object_size
};
Result<ContentRange> parse_content_range(std::string_view text);

// One short word each, fit for a log; empty if the body has none. The rest is left out: servers repeat keys and tokens there.
struct Refusal {
  std::string code;
  std::string region;  // the bucket's, if we named another
};
Refusal parse_refusal(std::string_view xml);

struct ListPage {
  std::vector<ObjectInfo> objects;
  std::string next;  // the token of the next page; empty: this is the last
};
Result<ListPage> parse_list_page(std::string_view xml);
Result<std::string> parse_upload_id(std::string_view xml);

// These may tell of a failure under status 200.
Status parse_copy(std::string_view xml);
Status parse_completion(std::string_view xml);
Status parse_removals(std::string_view xml);

}  // namespace helium::s3
