// Imports: root timelines that are being made of stock clusters, each on a thread of its own, and their part of the API.
//
//   <datadir>/imports/<tenant>-<timeline>/pgdata    a cleanly stopped cluster (cluster_image.h); who put it there removes it
//
// A request names no path: who reaches the API must not get at whatever the pageserver's user can read.
// A timeline exists once it is whole and in the object store. Nothing here outlives the process. Threads: safe from any.

#pragma once

#include <map>
#include <memory>
#include <mutex>

#include "http/server.h"
#include "pageserver/tenants.h"

namespace helium::pageserver {

class Imports {
 public:
  struct State {
    uint64_t done_bytes = 0, all_bytes = 0;
    std::optional<Status> outcome;  // none: at work
  };

  explicit Imports(Tenants& tenants) : tenants_(tenants) {}

  // Errors: kNotFound: the tenant; kExists: one of that id is known; kUnavailable: too many are at work, or we are stopping.
  Status start(const TenantTimelineId& id);
  Result<State> state(const TenantTimelineId& id) const;  // kNotFound
  // One at work ends soon, unless it only has to upload; one that has ended is forgotten. kNotFound.
  Status cancel(const TenantTimelineId& id);
  void stop();  // cancels all, and waits

 private:
  struct Import;

  Tenants& tenants_;
  mutable std::mutex mutex_;
  std::map<TenantTimelineId, std::shared_ptr<Import>> imports_;
  bool is_stopped_ = false;
};

// POST, GET and DELETE …/timeline/:timeline/import. `imports` outlives the server.
void add_import_routes(http::Server& server, Imports& imports);

}  // namespace helium::pageserver
