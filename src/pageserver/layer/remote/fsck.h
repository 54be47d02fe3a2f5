// fsck checks that a tenant's data in the object store is complete and undamaged. It reads the current indexes and
// every layer that they reference. It changes nothing, so the caller need not own the tenant.
//
// A running pageserver may remove a layer between the listing and the read. That is not reported as a problem if a
// newer index no longer references the layer.

#pragma once

#include <filesystem>

#include "pageserver/layer/remote/remote_tenant.h"

namespace helium::layer {

// Returns true if the error says that an object is missing or unusable, and false if only the request has failed.
bool is_data_error(const Error& error);
// Checks every byte of a layer's content, and returns the content. `dir` is only for messages.
Result<Bytes> verify_layer(Bytes content, const std::filesystem::path& dir, const LayerDesc& layer);
// Downloads a layer into memory and checks it.
Status verify_layer_object(const RemoteTenant& remote, const TimelineId& timeline, const LayerDesc& layer);

struct FsckReport {
  uint64_t timelines = 0, layers = 0, layer_bytes = 0;
  uint64_t unreferenced_layers = 0, unreferenced_bytes = 0;  // layers that no index references yet, or any more
  std::vector<std::string> problems;
};

// Calls `progress` after each layer. Fails if a request to the object store fails. Damage is listed in the report.
Result<FsckReport> fsck(const RemoteTenant& remote, const std::function<void(const FsckReport&)>& progress = {});

}  // namespace helium::layer
