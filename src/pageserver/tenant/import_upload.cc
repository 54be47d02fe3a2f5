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

Status ImportUpload::add_entry(ByteReader& in, const Intercept& intercept) {
  using enum wire::ImportEntryKind;
  const wire::ImportEntry entry = wire::read_import_entry(in);
  const auto& [kind, path, content] = entry;
  const Error malformed{ErrorCode::kInvalid, "a batch of files is malformed"};
  if (in.failed() || !is_plain_relative_path(path)) return fail(malformed);
  HELIUM_ASSIGN(const bool is_handled, intercept ? intercept(entry) : false);
  if (is_handled) return {};
  if (kind > kContinuation || (kind == kContinuation && !file_)) return fail(malformed);
  if (kind == kDirectory) return disk_->make_dir(dir_ / path);
  if (kind == kFile) {
    HELIUM_ASSIGN(file_, disk_->create_file(dir_ / path));
  }
  return file_->append(content);
}

Status ImportUpload::add_batch(uint64_t number, ByteView batch, const Intercept& intercept) {
  const MutexLock lock(mutex_);
  if (std::exchange(batches_, std::nullopt) != number) return incomplete_upload();
  if (number == 0) HELIUM_TRY(disk_->make_dirs(dir_));
  for (ByteReader in(batch); in.remaining() > 0;) HELIUM_TRY(add_entry(in, intercept));
  batches_ = number + 1;
  return {};
}

Status ImportUpload::check_has_batches(uint64_t count) const {
  const MutexLock lock(mutex_);
  return batches_ == count ? Status() : incomplete_upload();
}

}  // namespace helium::pageserver
