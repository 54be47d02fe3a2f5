// Selects the marker with which a control node checks that it may write to the object store (docs/formats/marker.md).

#pragma once

#include "common/object_store/marker.h"
#include "control/store/cluster.h"

namespace helium::state {

// Selects the cluster's marker, or this node's own marker if it is a control node that has joined the cluster.
inline Marker::Options control_marker_options(const Cluster& cluster, const StoreLocation& location) {
  Marker::Options options = Marker::options_for(cluster.identity(), location);
  if (const NodeConfig* own = cluster.config.find_node(cluster.config.own_node); own && own->is_added_control)
    options.node = own->id;
  return options;
}

}  // namespace helium::state
