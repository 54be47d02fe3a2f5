// Builds the encoded responses to page service requests. These functions neither use sockets nor wait for WAL.
//
// `lsn` is the LSN to read at. The caller has waited for WAL and passes min(read_lsn, readable_lsn). The caller turns a
// returned error into an ErrorReply. Thread safe.

#pragma once

#include "pageserver/tenant/timeline.h"
#include "common/wire/page_service.h"

namespace helium::pageserver {

// Appends the error's hint to its message, because the protocol has only one text field for an error.
Error with_hint_in_message(Error error);

// Returns the encoded ErrorReply. A `request_id` of 0 means that the error concerns the whole connection.
Bytes encode_error_reply(uint64_t request_id, Error error);

Result<Bytes> handle_rel_info(const Timeline& timeline, const wire::RelInfoRequest& request, Lsn lsn);
Result<Bytes> handle_list_rels(const Timeline& timeline, const wire::ListRelsRequest& request, Lsn lsn);
struct GetPagesResult {
  Bytes frame;
  uint32_t redo_failed = 0;  // The number of pages on which redo failed.
  uint32_t failed = 0;       // The number of pages that failed for other reasons.
};
// An error that concerns only one page is encoded in the response, in place of that page.
Result<GetPagesResult> handle_get_pages(const Timeline& timeline, const wire::GetPagesRequest& request, Lsn lsn);
Result<Bytes> handle_list_slru(const Timeline& timeline, const wire::ListSlruRequest& request, Lsn lsn);
Result<Bytes> handle_bootstrap(const Timeline& timeline, const wire::BootstrapRequest& request);
Result<Bytes> handle_bootstrap_files(const Timeline& timeline, const wire::BootstrapFilesRequest& request);

}  // namespace helium::pageserver
