// ChartStore stores the time series of endpoints: each in a local file, with a copy in the object store for the next
// leader (docs/formats/charts.md).
//
// Series are named by endpoint ids, and times are Unix seconds. The functions block and are thread safe. Errors: those
// of file I/O and of the object store.

#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include "common/base/threads/mutex.h"
#include "common/object_store/object_store.h"
#include "control/api/monitoring/time_series.h"

namespace helium::api {

class ChartStore {
 public:
  // It is called only if the object store is needed, and returns null if the cluster has none.
  using OpenStore = std::function<Result<std::shared_ptr<ObjectStore>>()>;
  static constexpr int64_t kUploadIntervalSeconds = 300;

  explicit ChartStore(std::filesystem::path dir) : dir_(std::move(dir)) {}

  // Appends to the local file, and does not sync it.
  Status add(const std::string& id, const ChartPoint& point);

  // The first call for a series downloads it. If that fails, the result has only the local points.
  TimeSeries read(const std::string& id, int64_t now, const OpenStore& open);

  // Uploads each series that has new points, at most once in kUploadIntervalSeconds. Only one thread may call it.
  Status upload(int64_t now, const OpenStore& open);

  // Removes the series of the endpoints for which `is_deleted` returns true.
  Status remove_deleted(const std::function<bool(const std::string&)>& is_deleted, const OpenStore& open);

 private:
  struct Progress {
    bool is_downloaded = false, has_new_points = false;
    int64_t download_tried_at = 0, uploaded_at = 0;
  };

  Status download(const std::string& id, int64_t now, ObjectStore& store);
  TimeSeries read_local(const std::string& id, int64_t now) const REQUIRES(mutex_);
  Status replace_local(const std::string& id, const TimeSeries& series) REQUIRES(mutex_);

  const std::filesystem::path dir_;
  Mutex mutex_;  // It also guards the files. It is never held during a request to the object store.
  std::map<std::string, Progress> progress_ GUARDED_BY(mutex_);
};

}  // namespace helium::api
