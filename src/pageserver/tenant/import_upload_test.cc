// Goal: an upload writes only below its directory, and one that has missed a batch is never complete.

#include "pageserver/tenant/import_upload.h"

#include <gtest/gtest.h>

#include "common/base/ids.h"
#include "common/io/durable_file.h"

namespace helium::pageserver {
namespace {

Bytes upload_entry(uint8_t kind, std::string_view path, std::string_view content = "") {
  ByteWriter out;
  out.u8(kind);
  out.text(path);
  out.text(content);
  return out.take();
}

std::filesystem::path new_upload_dir() { return ::testing::TempDir() + "upload-" + std::to_string(random_u64()); }

TEST(ImportUpload, AFileSpansBatchesAndIsRemovedAtTheEnd) {
  const std::filesystem::path dir = new_upload_dir();
  {
    ImportUpload upload(real_disk(), dir);
    ASSERT_TRUE(upload.add_batch(0, upload_entry(0, "base")));
    ASSERT_TRUE(upload.add_batch(1, upload_entry(1, "base/1", "ab")));
    ASSERT_TRUE(upload.add_batch(2, upload_entry(2, "base/1", "c")));
    EXPECT_EQ(read_text_file(dir / "base/1").value(), "abc");
    EXPECT_TRUE(upload.check_has_batches(3));
    EXPECT_FALSE(upload.check_has_batches(4));
    EXPECT_FALSE(upload.add_batch(4, {}));
    EXPECT_FALSE(upload.check_has_batches(3));
  }
  EXPECT_FALSE(std::filesystem::exists(dir));
}

TEST(ImportUpload, AMalformedBatchIsRefused) {
  Bytes truncated = upload_entry(1, "a", "content");
  truncated.pop_back();
  for (const Bytes& batch : {upload_entry(1, "../a"), upload_entry(1, "/tmp/a"), upload_entry(0, "a/../../b"),
                             upload_entry(1, ""), upload_entry(2, "a"), upload_entry(3, "a"), truncated}) {
    ImportUpload upload(real_disk(), new_upload_dir());
    EXPECT_EQ(upload.add_batch(0, batch).error().code, ErrorCode::kInvalid) << as_text(batch);
    EXPECT_FALSE(upload.check_has_batches(1));
  }
}

}  // namespace
}  // namespace helium::pageserver
