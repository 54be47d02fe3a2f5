// S3Store: an object store below a prefix in a bucket of any server that speaks S3 and has conditional puts.
//
// The server checks each body against its signed SHA-256; get() checks the CRC-32C that an object of one piece carries.
// Each put marks its object with a random id. So a put if absent whose answer was lost, and whose next attempt finds an
// object, knows whether that is its own: exactly one writer wins, even of several with equal bytes.
// Large objects go in parts, but not those that are put if absent: too few servers keep the condition then.
// Nothing is put before check() has succeeded once; if nobody called it, or the server was away, the next put does.
// Errors: as ObjectStore; a bucket that is not there is kUnavailable, never kNotFound; kCorrupt: get() got other bytes
// than were put, at each attempt. Requests and metadata: docs/formats/object_store.md. Bounds: s3::Limits.

#pragma once

#include "store/object_store.h"
#include "store/s3_client.h"

namespace helium {

class S3Store : public ObjectStore {
 public:
  // Does not ask the server. kInvalid: location or keys are none.
  static Result<std::unique_ptr<S3Store>> create(const StoreLocation& location, const s3::Limits& limits = {});
  // Puts, lists and removes a small object. kInvalid: the server is unfit, and why.
  Status check(s3::Duration patience);

  Status put(std::string_view key, ByteView content, PutMode mode) override;
  Status put_from(std::string_view key, uint64_t size, const ContentReader& read) override;
  Status copy(std::string_view from, std::string_view to) override;
  Result<Bytes> get(std::string_view key) override;
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override;
  Result<uint64_t> size(std::string_view key) override;
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override;
  Status remove(std::string_view key) override;
  Status remove_many(std::span<const std::string> keys) override;
  void cancel() override { client_.cancel(); }
  std::string describe() const override;

 private:
  S3Store(s3::Bucket bucket, const S3Access& access, const s3::Limits& limits) : client_(std::move(bucket), access, limits) {}

  // Without a key: to the bucket.
  s3::Request request(const char* method, std::string_view key, const s3::Fields& query = {}) const;
  std::unexpected<Error> failed(std::string_view verb, std::string_view key, Error error) const;
  Status probe(s3::Duration patience);
  Status put_body(std::string_view key, const s3::Body& body, PutMode mode);
  Status put_whole(std::string_view key, const s3::Body& body, PutMode mode, const std::string& put_id);
  Status put_in_parts(std::string_view key, const s3::Body& body, const std::string& put_id);
  Status send_parts(std::string_view key, const s3::Body& body, const std::string& put_id, const std::string& upload_id);
  Result<bool> was_put_by(std::string_view key, const std::string& put_id);
  Result<s3::Answer> head(std::string_view key);
  Result<std::vector<ObjectInfo>> list_all(std::string_view prefix, s3::Duration page_deadline);

  s3::Client client_;
  std::atomic<bool> is_fit_ = false;
};

}  // namespace helium
