#include "control/api/monitoring/chart_store.h"

#include <fcntl.h>
#include <unistd.h>
#include <cstdio>
#include "common/io/durable_file.h"

namespace helium::api {
namespace {

constexpr const char* kChartKeyPrefix = "charts/";
// A file with more records is compacted. That leaves about 830, or 1,310 with a sample every five seconds.
constexpr uint64_t kChartRecordsMax = 1400;

Result<Fd> open_chart_file(const std::filesystem::path& path, int flags) {
  std::error_code ignored;
  std::filesystem::create_directory(path.parent_path(), ignored);
  return open_file(path, O_WRONLY | O_CREAT | flags, 0600);
}

}  // namespace

TimeSeries ChartStore::read_local(const std::string& id, int64_t now) const {
  return compact_series(decode_series(read_text_file(dir_ / id).value_or("")), now);
}

// The file is not synced, because the object store has a copy, and a failed sync would end the process.
Status ChartStore::replace_local(const std::string& id, const TimeSeries& series) {
  const std::filesystem::path temporary = dir_ / ".new";
  HELIUM_ASSIGN(const Fd file, open_chart_file(temporary, O_TRUNC));
  HELIUM_TRY(pwrite_all(file, as_bytes(encode_series(series)), 0));
  if (std::rename(temporary.c_str(), (dir_ / id).c_str()) != 0) return fail_errno("replace the charts of " + id, errno);
  return {};
}

Status ChartStore::add(const std::string& id, const ChartPoint& point) {
  const MutexLock lock(mutex_);
  HELIUM_ASSIGN(const Fd file, open_chart_file(dir_ / id, 0));
  // Rounding down overwrites a record that a crash or a full disk has left incomplete.
  const uint64_t records = static_cast<uint64_t>(::lseek(file.get(), 0, SEEK_END)) / kChartRecordBytes;
  HELIUM_TRY(pwrite_all(file, as_bytes(encode_series({point})), records * kChartRecordBytes));
  progress_[id].has_new_points = true;
  return records < kChartRecordsMax ? Status() : replace_local(id, read_local(id, point.time));
}

Status ChartStore::download(const std::string& id, int64_t now, ObjectStore& store) {
  if (const MutexLock lock(mutex_); progress_[id].is_downloaded) return {};
  const Result<Bytes> stored = store.get(kChartKeyPrefix + id);
  if (!stored && stored.error().code != ErrorCode::kNotFound) return fail(stored.error());
  const MutexLock lock(mutex_);
  if (stored)
    HELIUM_TRY(
        replace_local(id, merge_series(compact_series(decode_series(as_text(*stored)), now), read_local(id, now))));
  progress_[id].is_downloaded = true;
  return {};
}

TimeSeries ChartStore::read(const std::string& id, int64_t now, const OpenStore& open) {
  bool is_due = false;
  {
    // While the object store hangs, only one request in a minute waits for it.
    const MutexLock lock(mutex_);
    Progress& progress = progress_[id];
    is_due = !progress.is_downloaded && std::abs(now - progress.download_tried_at) >= 60;
    if (is_due) progress.download_tried_at = now;
  }
  if (const auto store = is_due ? open().value_or(nullptr) : nullptr) (void)download(id, now, *store);
  const MutexLock lock(mutex_);
  return read_local(id, now);
}

Status ChartStore::upload(int64_t now, const OpenStore& open) {
  std::vector<std::string> due;
  {
    const MutexLock lock(mutex_);
    std::erase_if(progress_, [&](const auto& each) {
      const Progress& progress = each.second;
      return !progress.has_new_points && now - std::max(progress.uploaded_at, progress.download_tried_at) > 3600;
    });
    for (const auto& [id, progress] : progress_) {
      if (progress.has_new_points && std::abs(now - progress.uploaded_at) >= kUploadIntervalSeconds) due.push_back(id);
    }
  }
  if (due.empty()) return {};
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open());
  for (const std::string& id : due) {
    if (store) HELIUM_TRY(download(id, now, *store));  // The upload must not erase the points of an earlier leader.
    std::string bytes;
    {
      const MutexLock lock(mutex_);
      progress_[id].has_new_points = false;
      bytes = encode_series(read_local(id, now));
    }
    const Status uploaded =
        store && !bytes.empty() ? store->put(kChartKeyPrefix + id, as_bytes(bytes), PutMode::kReplace) : Status();
    const MutexLock lock(mutex_);
    progress_[id].has_new_points |= !uploaded;
    if (!uploaded) return uploaded;
    progress_[id].uploaded_at = now;
  }
  return {};
}

Status ChartStore::remove_deleted(const std::function<bool(const std::string&)>& is_deleted, const OpenStore& open) {
  std::error_code error;
  for (std::filesystem::directory_iterator it(dir_, error), end; !error && it != end; it.increment(error)) {
    if (!is_deleted(it->path().filename())) continue;
    const MutexLock lock(mutex_);
    progress_.erase(it->path().filename());
    ::unlink(it->path().c_str());
  }
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open());
  if (!store) return {};
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store->list(kChartKeyPrefix));
  for (const ObjectInfo& object : objects) {
    if (is_deleted(object.key.substr(object.key.find('/') + 1))) HELIUM_TRY(store->remove(object.key));
  }
  return {};
}

}  // namespace helium::api
