// KeyRenewal is a node's side of replacing its TLS key (docs/protocols/nodes.md).
//
// The node creates its next key and reports it. It switches when the control plane responds that all nodes accept that
// key. Its later reports make the control plane drop the old key. The files keys/node and keys/node.next are the whole
// state, so a renewal continues after a crash at any step. The class is not thread safe.

#pragma once

#include "common/state/cluster_dir.h"
#include "node/daemons/node_messages.h"

namespace helium::supervisor {

class KeyRenewal {
 public:
  // Sets `key` and `next_key` of the report, and begins a renewal if one is due. Returns the errors of file I/O.
  Status describe(const state::ClusterDir& cluster, node::NodeReport& report);
  // Makes all processes of the node use the next key, if it is `accepted_key`.
  Status switch_to(const state::ClusterDir& cluster, const std::string& accepted_key);

 private:
  bool is_installed_ = false;  // True if all credentials files are known to have the key of keys/node.
};

}  // namespace helium::supervisor
