#include "common/object_store/s3/s3_signature.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <cctype>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/base/ids.h"
#include "common/base/text/percent_encoding.h"
#include "common/base/sha256.h"

namespace helium::s3 {
namespace {

constexpr uint64_t kDigestPieceBytes = 256 << 10;

std::string hex_of(const Sha256::Digest& sum) {
  return hex({reinterpret_cast<const uint8_t*>(sum.data()), sum.size()});
}
Sha256::Digest hmac(ByteView key, std::string_view text) { return hmac_sha256(key, {as_bytes(text)}); }

}  // namespace

Result<Digests> digest(const Body& body) {
  Sha256 sha256;
  Crc32c crc;
  Bytes buffer(std::min(body.size, kDigestPieceBytes));
  for (uint64_t offset = 0; offset < body.size; offset += kDigestPieceBytes) {
    const MutableByteView piece = MutableByteView(buffer).first(std::min(body.size - offset, kDigestPieceBytes));
    HELIUM_TRY(body.read(offset, piece));
    sha256.add(piece);
    crc.add(piece);
  }
  return Digests{hex_of(sha256.finish()), crc.value()};
}

std::string content_md5(std::string_view body) {
  unsigned char sum[16], text[25];
  // If a crypto policy forbids MD5, return nothing and let the server report the missing digest.
  if (EVP_Digest(body.data(), body.size(), sum, nullptr, EVP_md5(), nullptr) != 1) return "";
  return std::string(text, text + EVP_EncodeBlock(text, sum, sizeof(sum)));
}

std::string encode_query(const Fields& query) {
  std::string out;
  for (const auto& [name, value] : query)
    out += fmt::format("{}{}={}", out.empty() ? "" : "&", name, percent_encode(value));
  return out;
}

std::string encode_path(std::string_view path) { return percent_encode(path, "-._~/"); }

void sign(Request& request, const Keys& keys, std::string_view region, std::time_t now) {
  std::tm utc{};
  char buffer[32];
  const std::string time(buffer, std::strftime(buffer, sizeof(buffer), "%Y%m%dT%H%M%SZ", ::gmtime_r(&now, &utc)));
  const std::string day = time.substr(0, 8);
  request.headers["x-amz-date"] = time;
  if (!keys.session_token.empty()) request.headers["x-amz-security-token"] = keys.session_token;

  std::string lines, names;
  for (const auto& [name, value] : request.headers) {
    lines += fmt::format("{}:{}\n", name, value);
    names += names.empty() ? name : ";" + name;
  }
  const std::string canonical = fmt::format("{}\n{}\n{}\n{}\n{}\n{}", request.method, request.path, request.query,
                                            lines, names, request.headers.at("x-amz-content-sha256"));
  const std::string scope = fmt::format("{}/{}/s3/aws4_request", day, region);
  const std::string statement =
      fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", time, scope, hex_of(Sha256().add(as_bytes(canonical)).finish()));
  const Sha256::Digest key = hmac(hmac(hmac(hmac(as_bytes("AWS4" + keys.secret), day), region), "s3"), "aws4_request");
  request.headers["authorization"] = fmt::format("AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}",
                                                 keys.id, scope, names, hex_of(hmac(key, statement)));
}

}  // namespace helium::s3
