#include "pageserver/server/page_requests.h"

#include "pageserver/read/bootstrap.h"
#include "pageserver/format.h"
#include "common/pg/page/page.h"

namespace helium::pageserver {

Error with_hint_in_message(Error error) {
  if (!error.hint.empty()) error.message += ". " + std::exchange(error.hint, {});
  return error;
}

Bytes encode_error_reply(uint64_t request_id, Error error) {
  return encode(wire::ErrorReply{request_id, with_hint_in_message(std::move(error))});
}

Result<Bytes> handle_rel_info(const Timeline& timeline, const wire::RelInfoRequest& request, Lsn lsn) {
  wire::RelInfoReply reply;
  reply.request_id = request.request_id;
  for (int fork = 0; fork < pg::kForkCount; ++fork) {
    const pg::RelTag rel{request.spcnode, request.dbnode, request.relnode, static_cast<pg::Fork>(fork)};
    HELIUM_ASSIGN(const auto size, timeline.reader().rel_size(rel, lsn));
    if (size) reply.nblocks[fork] = size->nblocks;
  }
  return encode(reply);
}

Result<Bytes> handle_list_rels(const Timeline& timeline, const wire::ListRelsRequest& request, Lsn lsn) {
  wire::ListRelsReply reply;
  reply.request_id = request.request_id;
  HELIUM_ASSIGN(const auto rels, timeline.reader().list_rels(request.spcnode, request.dbnode, lsn));
  for (const PageReader::RelFork& fork : rels) reply.rels.push_back({fork.rel, fork.size.nblocks});
  return encode(reply);
}

Result<GetPagesResult> handle_get_pages(const Timeline& timeline, const wire::GetPagesRequest& request, Lsn lsn) {
  const PageReader& reader = timeline.reader();
  wire::GetPagesReplyWriter reply(request.request_id, request.blknos.size());
  GetPagesResult response;
  bool with_checksums = false;
  const auto add = [&](uint32_t blkno, Result<layer::SharedBytes> page) {
    if (!page) {
      ++(page.error().code == ErrorCode::kRedo ? response.redo_failed : response.failed);
      return reply.add(with_hint_in_message(page.error()));
    }
    const MutableByteView copy = reply.add(page->view());
    if (with_checksums) pg::set_page_checksum(copy, blkno);
  };
  if (const auto* rel = std::get_if<pg::RelTag>(&request.owner)) {
    HELIUM_ASSIGN(const auto size, reader.rel_size(*rel, lsn));
    if (!size) return fail(ErrorCode::kNotFound, fmt::format("relation {} does not exist at {}", *rel, lsn));
    HELIUM_ASSIGN(with_checksums, timeline.data_checksums());
    HELIUM_TRY(reader.get_rel_pages(*rel, *size, request.blknos, lsn, add));
  } else {
    for (const uint32_t blkno : request.blknos) {
      Result<layer::SharedBytes> page = reader.get_slru_page(std::get<pg::SlruSegment>(request.owner), blkno, lsn);
      // A retryable error fails the whole request instead of this one page, so that the client retries the request.
      if (!page && is_retryable(page.error())) return fail(std::move(page).error());
      add(blkno, std::move(page));
    }
  }
  response.frame = reply.finish();
  return response;
}

Result<Bytes> handle_list_slru(const Timeline& timeline, const wire::ListSlruRequest& request, Lsn lsn) {
  wire::ListSlruReply reply;
  reply.request_id = request.request_id;
  HELIUM_ASSIGN(const auto segments, timeline.reader().list_slru(lsn));
  for (const PageReader::SlruSegmentSize& fork : segments) reply.segments.push_back({fork.segment, fork.npages});
  return encode(reply);
}

Result<Bytes> handle_bootstrap_files(const Timeline& timeline, const wire::BootstrapFilesRequest& request) {
  HELIUM_ASSIGN(wire::BootstrapFilesReply reply, build_bootstrap_files(timeline, request.lsn, request.cursor));
  reply.request_id = request.request_id;
  return encode(reply);
}

Result<Bytes> handle_bootstrap(const Timeline& timeline, const wire::BootstrapRequest& request) {
  HELIUM_ASSIGN(wire::BootstrapReply reply, build_bootstrap(timeline, request.lsn));
  reply.request_id = request.request_id;
  return encode(reply);
}

}  // namespace helium::pageserver
