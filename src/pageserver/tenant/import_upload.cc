#include "pageserver/tenant/import_upload.h"

#include <algorithm>
#include <utility>

namespace helium::pageserver {
namespace {

Status incomplete_upload() {
  return fail(ErrorCode::kInvalid, "the pageserver has not received all files of the import",
              "It may have restarted. Run the import again.");
}

// An upload cannot create symbolic links, so such a path cannot lead out of its directory.
bool is_plain_relative_path(const std::filesystem::path& path) {
  return path.is_relative() && !path.empty() && !path.native().contains('\0') &&
         std::ranges::none_of(path, [](const std::filesystem::path& part) { return part == ".."; });
}

}  // namespace

Status ImportUpload::add_entry(ByteReader& in) {
  enum : uint8_t { kDirectory = 0, kFile = 1, kContinuation = 2 };
  const uint8_t kind = in.u8();
  const std::filesystem::path path = in.text();
  const ByteView content = in.blob();
  if (in.failed() || kind > kContinuation || !is_plain_relative_path(path) || (kind == kContinuation && !file_))
    return fail(ErrorCode::kInvalid, "a batch of files is malformed");
  if (kind == kDirectory) return disk_->make_dir(dir_ / path);
  if (kind == kFile) {
    HELIUM_ASSIGN(file_, disk_->create_file(dir_ / path));
  }
  return file_->append(content);
}

Status ImportUpload::add_batch(uint64_t number, ByteView batch) {
  const MutexLock lock(mutex_);
  if (std::exchange(batches_, std::nullopt) != number) return incomplete_upload();
  if (number == 0) HELIUM_TRY(disk_->make_dirs(dir_));
  for (ByteReader in(batch); in.remaining() > 0;) HELIUM_TRY(add_entry(in));
  batches_ = number + 1;
  return {};
}

Status ImportUpload::check_has_batches(uint64_t count) const {
  const MutexLock lock(mutex_);
  return batches_ == count ? Status() : incomplete_upload();
}

}  // namespace helium::pageserver
