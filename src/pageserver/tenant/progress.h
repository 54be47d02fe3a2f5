// Serves a compute's progress request. It reports the timeline's received, flushed and uploaded LSNs for backpressure,
// and triggers the flushes and ingest that keep the compute from waiting (docs/operations/backpressure.md).
// It waits for neither the disk nor WAL. Thread safe.

#pragma once

#include "common/auth/identity.h"
#include "pageserver/tenant/tenants.h"
#include "common/wire/page_service.h"

namespace helium::pageserver {

inline wire::ProgressReply handle_progress(const Tenants& tenants, Timeline& timeline,
                                           const wire::ProgressRequest& request) {
  wire::ProgressReply reply{.request_id = request.request_id};
  if (const auto tenant = tenants.tenant(timeline.shard_id()); tenant && (*tenant)->check_active())
    reply.uploaded_lsn = timeline.store()->remote().uploaded_lsn();
  reply.compaction_debt = timeline.store()->writer().compaction_debt();
  reply.flushed_lsn = timeline.disk_consistent_lsn();
  reply.received_lsn = std::max(timeline.last_record_lsn(), reply.flushed_lsn);
  if (reply.received_lsn - reply.flushed_lsn > request.max_unflushed_bytes) timeline.request_flush();
  if (const auto source = parse_host_port(request.safekeeper);
      source && auth::is_safekeeper_address(request.safekeeper))
    tenants.hint_source(timeline.shard_id(), timeline.id().timeline, *source, request.commit_lsn);
  // A request without commit_lsn comes from the compute's cache, which is waiting for the pageserver to ingest WAL
  // before it can evict data. Fetch the newest WAL at once in that case.
  if (!request.commit_lsn.is_valid()) timeline.signal_demand();
  return reply;
}

}  // namespace helium::pageserver
