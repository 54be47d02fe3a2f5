// Signature Version 4 of a request to S3, and the digests of its body. Pure.
//
// Source: Amazon S3 API Reference, "Signature Calculations for the Authorization Header: Transferring Payload in a Single
// Chunk". Bodies are hashed by OpenSSL, which uses the processor's instructions for it; base/sha256.h does not.

#pragma once

#include <ctime>
#include <string>
#include <string_view>

#include "store/http_connection.h"
#include "store/s3_config.h"

namespace helium::s3 {

struct Digests {
  std::string sha256;  // hex
  uint32_t crc32c = 0;
};
// Reads all of it once. Errors: the reader's.
Result<Digests> digest(const Body& body);
std::string content_md5(std::string_view body);  // base64

// As it is signed and sent: "a=1&b=%2F".
std::string encode_query(const Fields& query);
std::string encode_path(std::string_view path);

// Adds x-amz-date, the session's token and authorization. The headers have host and x-amz-content-sha256; all are signed.
void sign(Request& request, const Keys& keys, std::string_view region, std::time_t now);

}  // namespace helium::s3
