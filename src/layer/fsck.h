// fsck: is what the object store has of a tenant whole? Reads every byte that counts, changes nothing, needs no claim.
//
// Beside a pageserver at work a layer may go between the list and the read: that is no problem if a later index has come.

#pragma once

#include "layer/remote_tenant.h"

namespace helium::layer {

struct FsckReport {
  uint64_t timelines = 0, layers = 0, layer_bytes = 0;
  uint64_t unnamed_layers = 0, unnamed_bytes = 0;  // on their way in or out
  std::vector<std::string> problems;
};

// `progress` is told after each layer. Errors: the store cannot be asked.
Result<FsckReport> fsck(const RemoteTenant& remote, const std::function<void(const FsckReport&)>& progress = {});

}  // namespace helium::layer
