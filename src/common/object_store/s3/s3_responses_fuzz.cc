// Parses arbitrary bytes as S3 responses. Random input is rarely valid XML, so each input is also translated into a
// document made of S3's element names.

#include "common/base/check.h"
#include "common/object_store/s3/s3_responses.h"

using namespace helium;

namespace {

void parse_as_everything(std::string_view text) {
  (void)s3::parse_header(text);
  if (const auto range = s3::parse_content_range(text))
    CHECK(range->begin < range->end && range->end <= range->object_size);
  const s3::ErrorResponse error_response = s3::parse_error_response(text);
  CHECK(error_response.code.size() <= 64 && !error_response.code.contains('\n'));
  if (const auto page = s3::parse_list_page(text)) {
    for (const ObjectInfo& object : page->objects) CHECK(!object.key.empty());
  }
  if (const auto id = s3::parse_upload_id(text)) CHECK(!id->empty());
  for (const auto& issued : {s3::parse_instance_keys(text), s3::parse_web_identity_keys(text)})
    CHECK(!issued || !issued->keys.session_token.contains('\n'));
  (void)s3::parse_copy(text);
  (void)s3::parse_completion(text);
  (void)s3::parse_removals(text);
}

// Translates bytes into XML. A byte from 0xC0 up opens an element, and a byte from 0x80 to 0xBF closes one.
std::string as_document(std::string_view text) {
  constexpr const char* kNames[] = {"ListBucketResult",
                                    "Contents",
                                    "Key",
                                    "Size",
                                    "IsTruncated",
                                    "NextContinuationToken",
                                    "Error",
                                    "Code",
                                    "Region",
                                    "InitiateMultipartUploadResult",
                                    "UploadId",
                                    "CompleteMultipartUploadResult",
                                    "DeleteResult",
                                    "AssumeRoleWithWebIdentityResponse",
                                    "AssumeRoleWithWebIdentityResult",
                                    "Credentials",
                                    "AccessKeyId",
                                    "SecretAccessKey",
                                    "SessionToken",
                                    "Expiration"};
  std::string xml;
  std::vector<std::string> open;
  const auto end_element = [&] {
    xml += "</" + open.back() + ">";
    open.pop_back();
  };
  for (const unsigned char c : text) {
    if (c >= 0xC0) {
      xml += "<" + open.emplace_back(kNames[c % std::size(kNames)]) + ">";
    } else if (c >= 0x80 && !open.empty()) {
      end_element();
    } else {
      xml += static_cast<char>(c);
    }
  }
  while (!open.empty()) end_element();
  return xml;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  parse_as_everything(text);
  parse_as_everything(as_document(text));
  return 0;
}
