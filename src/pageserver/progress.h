// What a compute's backpressure is told of a timeline, and what is done so that it need not wait (docs/backpressure.md).
// Waits for no disk and no WAL. Safe from any thread.

#pragma once

#include "auth/identity.h"
#include "pageserver/tenants.h"
#include "wire/page_service.h"

namespace helium::pageserver {

inline wire::ProgressReply answer_progress(const Tenants& tenants, Timeline& timeline, const wire::ProgressRequest& request) {
  wire::ProgressReply reply{.request_id = request.request_id};
  if (const auto tenant = tenants.tenant(timeline.id().tenant); tenant && (*tenant)->check_active())
    reply.uploaded_lsn = timeline.store()->uploaded_lsn();
  reply.flushed_lsn = timeline.disk_consistent_lsn();
  reply.received_lsn = std::max(timeline.last_record_lsn(), reply.flushed_lsn);
  if (reply.received_lsn - reply.flushed_lsn > request.max_unflushed_bytes) timeline.give_memory_back();
  if (const auto source = parse_host_port(request.safekeeper); source && auth::is_safekeeper_address(request.safekeeper))
    tenants.hint_source(timeline.id(), *source, request.commit_lsn);
  if (!request.commit_lsn.is_valid()) timeline.hurry();  // not the throttle asks, but the cache, whose blocks wait to leave
  return reply;
}

}  // namespace helium::pageserver
