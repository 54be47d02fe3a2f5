// HeatMapUploader uploads the heat map (layer/format/heat_map.h) of an attached tenant that has a secondary.
//
// The empty file `has_secondary` in the tenant's directory enables the uploads. A heat map that equals the previous one
// is not uploaded, so an idle tenant causes no requests. Errors: those of the disk and the object store. Thread safe.

#pragma once

#include <atomic>
#include <chrono>
#include <filesystem>
#include <optional>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/format/heat_map.h"
#include "pageserver/layer/tree/tenant_store.h"

namespace helium::pageserver {

class HeatMapUploader {
 public:
  static constexpr std::chrono::seconds kPeriod{60};

  // `options` must outlive the object.
  HeatMapUploader(const std::filesystem::path& tenant_dir, const layer::StoreOptions& options);

  bool is_enabled() const { return is_enabled_; }
  Status set_enabled(bool is_enabled);  // Durable on return.
  bool is_due() const { return is_enabled_ && std::chrono::steady_clock::now() >= due_at_.load(); }
  // Uploads the heat map if it has changed, and returns whether it has. The tenant must be attached.
  Result<bool> upload(const layer::TenantStore& stores);

 private:
  const std::filesystem::path flag_file_;
  const layer::StoreOptions& options_;
  std::atomic<bool> is_enabled_;
  std::atomic<std::chrono::steady_clock::time_point> due_at_{};

  Mutex flag_mutex_;                                           // Serializes changes of the flag file.
  Mutex mutex_;                                                // Held during an upload.
  std::optional<layer::HeatMap> uploaded_ GUARDED_BY(mutex_);  // What the object store has, if that is known.
};

}  // namespace helium::pageserver
