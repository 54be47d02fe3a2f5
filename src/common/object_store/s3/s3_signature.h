// Signs S3 requests with Signature Version 4 and computes the digests of request bodies. The functions are pure.
//
// Source: Amazon S3 API Reference, "Signature Calculations for the Authorization Header: Transferring Payload in a
// Single Chunk".

#pragma once

#include <ctime>
#include <string>
#include <string_view>

#include "common/object_store/s3/http_connection.h"
#include "common/object_store/s3/s3_config.h"

namespace helium::s3 {

struct Digests {
  std::string sha256;  // In hex.
  uint32_t crc32c = 0;
};
// Reads the whole body once and returns its digests, or the reader's error.
Result<Digests> digest(const Body& body);
std::string content_md5(std::string_view body);  // Returns the MD5 digest in base64.

// Returns the query string in the form that is both signed and sent, such as "a=1&b=%2F".
std::string encode_query(const Fields& query);
std::string encode_path(std::string_view path);

// Adds the x-amz-date, session token and authorization headers. The request must already have the host and
// x-amz-content-sha256 headers. All headers are signed.
void sign(Request& request, const Keys& keys, std::string_view region, std::time_t now);

}  // namespace helium::s3
