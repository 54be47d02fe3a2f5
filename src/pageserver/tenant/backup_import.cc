#include "pageserver/tenant/backup_import.h"

#include <thread>
#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "pageserver/layer/image_import.h"

namespace helium::pageserver {

Result<bool> BackupImport::intercept(layer::ImageImport& import, const wire::ImportEntry& entry) {
  using enum wire::ImportEntryKind;
  constexpr uint64_t kSmallFileBytesMax = 64 << 20, kFilesMax = 1'000'000;
  const Error malformed{ErrorCode::kInvalid, "the source's base backup is malformed"};
  if (entry.kind == kBackupEnd) {
    if (entry.content.size() > 4096) return fail(malformed);
    try {
      end_ = parse_json(as_text(entry.content)).get<wire::BackupEnd>();
    } catch (const nlohmann::json::exception&) {
      return fail(malformed);
    }
    return true;
  }
  if (entry.kind != kContinuation) {
    file_bytes_ = 0;
    has_pages_ = pg::parse_rel_path(entry.path) || pg::parse_slru_path(entry.path);
    if (++files_ > kFilesMax) return fail(ErrorCode::kInvalid, "the source has more than a million files");
    large_file_ = entry.kind == kLargeFile ? pg::parse_rel_path(entry.path) : std::nullopt;
  }
  uint64_t block = file_bytes_ / pg::kBlockSize;
  file_bytes_ += entry.content.size();
  if (!has_pages_ && (other_bytes_ += entry.content.size()) > kSmallFileBytesMax)
    return fail(ErrorCode::kInvalid, "the source's data directory has more than 64 MB in files that are not relations",
                "Remove core dumps and other stray files from it.");
  if (!large_file_)
    return file_bytes_ <= kSmallFileBytesMax && std::ranges::count(entry.path, '/') < 8 ? Result<bool>(false)
                                                                                        : fail(malformed);
  if (file_bytes_ % pg::kBlockSize != 0 || file_bytes_ / pg::kBlockSize > pg::kRelSegBlocks ||
      large_file_->segno >= UINT32_MAX / pg::kRelSegBlocks)
    return fail(malformed);
  pages_.large_files[*large_file_] = file_bytes_;
  for (ByteView rest = entry.content; !rest.empty(); rest = rest.subspan(pg::kBlockSize)) {
    const auto blkno = static_cast<uint32_t>(large_file_->segno * pg::kRelSegBlocks + block++);
    HELIUM_ASSIGN(const layer::Put value, pages_.value_of(large_file_->rel, blkno, rest.first(pg::kBlockSize)));
    HELIUM_TRY(import.add_to_run(value.key, value.kind, value.bytes));
  }
  return true;
}

Status BackupImport::add_batch(uint64_t number, ByteView batch) {
  MutexLock lock(mutex_);
  changed_.wait_for(lock, std::chrono::seconds(50), [&]() REQUIRES(mutex_) { return !queued_; });
  if (number + 1 == batches_) return {};
  if (!accepts_batches_ || number != batches_)
    return fail(ErrorCode::kInvalid, "the import does not expect this batch");
  if (queued_) return fail(ErrorCode::kUnavailable, "the import is still storing an earlier batch");
  queued_.emplace(batch.begin(), batch.end());
  ++batches_;
  changed_.notify_all();
  return {};
}

Status BackupImport::store_batches(layer::ImageImport& import, ImportUpload& upload, const ImageProgress& progress) {
  for (uint64_t number = 0; !end_;) {
    if (progress.canceled) return fail(ErrorCode::kCanceled, "the import was canceled");
    MutexLock lock(mutex_);
    changed_.wait_for(lock, std::chrono::milliseconds(100), [&]() REQUIRES(mutex_) { return queued_.has_value(); });
    const std::optional<Bytes> batch = std::exchange(queued_, std::nullopt);
    changed_.notify_all();
    lock.unlock();
    if (batch)
      HELIUM_TRY(
          upload.add_batch(number++, *batch, [&](const wire::ImportEntry& entry) { return intercept(import, entry); }));
  }
  return {};
}

Status BackupImport::fill(layer::TimelineStore& store, ImageProgress& progress) {
  const std::shared_ptr<ImportUpload> upload = std::move(upload_);
  HELIUM_ASSIGN(const auto import, store.writer().begin_import());
  HELIUM_TRY(store_batches(*import, *upload, progress));
  HELIUM_ASSIGN(const ClusterImage image, ClusterImage::open_backup(upload->dir(), pages_, end_->previous_record,
                                                                    std::as_bytes(std::span(end_->checkpoint))));
  HELIUM_TRY(image.import_content(*import, progress));
  return image.finish_with_new_identity(*import);
}

Status BackupImport::run(Tenants& tenants, const TenantTimelineId& id, ImageProgress& progress) {
  HELIUM_ASSIGN(const auto tenant, tenants.tenant(id.tenant));
  // The check at the end reads all blocks, and the cutoff must not wait for other shards.
  const std::shared_ptr<void> withheld = tenant->withhold_from_shards(id.timeline);
  const auto imported =
      tenant->import_timeline({.id = id.timeline,
                               .progress = &progress,
                               .fill = [&](layer::TimelineStore& store) { return fill(store, progress); },
                               .fill_lsn = start_.start_lsn});
  {
    const MutexLock lock(mutex_);
    accepts_batches_ = false;
    queued_.reset();
    changed_.notify_all();
  }
  HELIUM_TRY(imported);
  HELIUM_ASSIGN(const auto timeline, tenant->find(id.timeline));
  const Lsn end_lsn = end_->end_lsn;
  const BackupPages pages = std::move(pages_);
  for (const std::string& each : start_.safekeepers) {
    HELIUM_ASSIGN(const HostPort safekeeper, parse_host_port(each));
    tenant->hint_source(id.timeline, safekeeper, end_lsn);
  }
  auto advanced_at = std::chrono::steady_clock::now();
  for (Lsn ingested; ingested < end_lsn; std::this_thread::sleep_for(std::chrono::milliseconds(20))) {
    if (progress.canceled || timeline->is_closed()) return fail(ErrorCode::kCanceled, "the import was canceled");
    const Lsn before = std::exchange(ingested, timeline->last_record_lsn());
    if (before != ingested) advanced_at = std::chrono::steady_clock::now();
    if (std::chrono::steady_clock::now() - advanced_at > std::chrono::minutes(5))
      return fail(ErrorCode::kTimeout, "could not ingest the WAL of the backup: " + timeline->ingest_error());
  }
  HELIUM_TRY(timeline->checkpoint());
  const Lsn consistent_lsn = timeline->disk_consistent_lsn();
  HELIUM_TRY(timeline->advance_gc_cutoff(consistent_lsn, std::time(nullptr)));
  const std::shared_ptr<void> pin = timeline->pin_history();
  if (timeline->oldest_lsn() < end_lsn)
    return fail(ErrorCode::kInternal, "the history before the end of the backup is in use");
  HELIUM_TRY(pages.check_none_unknown(timeline->reader(), timeline->oldest_lsn()));
  return timeline->store()->remote().upload();
}

}  // namespace helium::pageserver
