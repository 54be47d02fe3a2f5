// The safekeeper's HTTP API creates, shows and deletes timelines. Bodies are JSON, and an error is {"msg":…}.
//
//   GET    /v1/timeline                          lists all timelines: [{tenant_id, timeline_id, state, …}]
//   GET    /v1/timeline?brief=true               the same, but the only further fields of an active timeline are
//                                                filling, log_term, flush_lsn, commit_lsn, remote_consistent_lsn,
//                                                generation and is_joint
//   GET    /v1/timeline?cursor=CURSOR            {cursor, is_complete, timelines}: omits the timelines that have been
//                                                dormant since the response with that cursor
//                                                (docs/internals/offload.md)
//   POST   /v1/tenant/timeline                   {tenant_id, timeline_id, pg_version, system_id, start_lsn,
//                                                 members:[{id,host,pg_port,http_port}], generation}; idempotent
//   GET    /v1/tenant/:tenant/timeline/:timeline {term, log_term, flush_lsn, commit_lsn, term_history, …,
//                                                 peers:[{id, log_term, flush_lsn, commit_lsn, heard_ms_ago}],
//                                                 readers:[{name, kind, sent_lsn, received_lsn, flush_lsn, apply_lsn}]}
//   DELETE /v1/tenant/:tenant/timeline/:timeline leaves a tombstone
//   POST   …/catch_up                            {peer, log_term, term_history, upto_lsn[, generation]} (rule 7)
//
// Status 404 means that the timeline does not exist here. Status 409 means that it exists with other parameters, that
// it was deleted, or, for catch_up, that a later term was promised.

#pragma once

#include "common/http/server.h"
#include "safekeeper/safekeeper.h"

namespace helium::safekeeper {

// The safekeeper must outlive the server.
void add_routes(http::Server& server, Safekeeper& safekeeper);

}  // namespace helium::safekeeper
