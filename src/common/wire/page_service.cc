#include "common/wire/page_service.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/pg_version.h"

namespace helium::wire {
namespace {

enum class OwnerKind : uint8_t { kRel = 1, kSlru = 2 };

// Builds a frame. finish() fills in the length.
class FrameWriter : public ByteWriter {
 public:
  explicit FrameWriter(PageMessageType type) {
    u32(0);
    u8(static_cast<uint8_t>(type));
  }
  Bytes finish() {
    const size_t length = size() - sizeof(uint32_t);
    // The length may exceed the frame limit here. frames_of_reply() later splits or rejects such a reply.
    patch_u32(0, static_cast<uint32_t>(std::min<size_t>(length, UINT32_MAX)));
    return take();
  }

  void read_at(const ReadAt& at) {
    lsn(at.read_lsn);
    lsn(at.not_modified_since);
  }
  void rel(const pg::RelTag& rel) {
    u32(rel.spcnode);
    u32(rel.dbnode);
    u32(rel.relnode);
    u8(static_cast<uint8_t>(rel.forknum));
  }
  void segment(const pg::SlruSegment& segment) {
    u8(static_cast<uint8_t>(segment.kind));
    u32(segment.segno);
  }
  void slru_sizes(const std::vector<SlruSize>& segments) {
    u32(static_cast<uint32_t>(segments.size()));
    for (const SlruSize& size : segments) {
      segment(size.segment);
      u32(size.npages);
    }
  }
};

class FrameReader : public ByteReader {
 public:
  using ByteReader::ByteReader;

  ReadAt read_at() {
    ReadAt at;
    at.read_lsn = lsn();
    at.not_modified_since = lsn();
    return at;
  }
  pg::RelTag rel() {
    pg::RelTag rel;
    rel.spcnode = u32();
    rel.dbnode = u32();
    rel.relnode = u32();
    const uint8_t fork = u8();
    refuse_unless(fork < pg::kForkCount);
    rel.forknum = static_cast<pg::Fork>(fork);
    return rel;
  }
  pg::SlruSegment segment() {
    pg::SlruSegment segment;
    const uint8_t kind = u8();
    refuse_unless(kind < pg::kSlruKindCount);
    segment.kind = static_cast<pg::SlruKind>(kind);
    segment.segno = u32();
    return segment;
  }
  bool flag() {
    const uint8_t value = u8();
    refuse_unless(value <= 1);
    return value == 1;
  }
  // Reads a count of elements of at least `min_element_size` bytes each. Rejects a count that the frame cannot hold.
  size_t count(size_t min_element_size) {
    const uint32_t n = u32();
    refuse_unless(n <= remaining() / min_element_size);
    return ok() ? n : 0;
  }
  std::vector<SlruSize> slru_sizes() {
    std::vector<SlruSize> sizes(count(1 + 4 + 4));
    for (SlruSize& size : sizes) {
      size.segment = segment();
      size.npages = u32();
    }
    return sizes;
  }
  void refuse_unless(bool condition) { refused_ |= !condition; }
  bool ok() const { return !refused_ && !failed(); }
  bool complete() const { return !refused_ && done(); }

 private:
  bool refused_ = false;
};

// Joins an error's message and hint, because the protocol has only one text field for an error. Error::detail is left
// out, because a tenant may see the text.
std::string message_with_hint(const Error& error) {
  return error.hint.empty() ? error.message : error.message + ". " + error.hint;
}

std::unexpected<Error> malformed(std::string_view what) {
  return fail(ErrorCode::kCorrupt, "decode page service message: malformed " + std::string(what));
}

Result<ClientMessage> decode_hello(FrameReader& in) {
  if (in.u32() != kPageServiceMagic)
    return fail(ErrorCode::kCorrupt, "decode page service message: not a Helium page service client (wrong magic)");
  Hello message;
  if (const uint16_t version = in.u16(); version != kPageServiceVersion)
    return fail(ErrorCode::kUnsupportedVersion, "decode page service message: the client uses protocol version " +
                                                    std::to_string(version) + ", but the pageserver uses version " +
                                                    std::to_string(kPageServiceVersion));
  message.timeline.tenant.bytes = in.array<16>();
  message.timeline.timeline.bytes = in.array<16>();
  message.shard_number = in.u32();
  message.shard_split = in.u32();
  message.term = in.u64();
  message.primary = in.flag();
  if (in.remaining() > 0) {
    message.history.resize(in.count(8 + 8));
    for (TermSwitch& entry : message.history) {
      entry.term = in.u64();
      entry.lsn = in.lsn();
    }
    in.refuse_unless(message.primary && !message.history.empty() && message.history.size() <= kMaxHelloTerms &&
                     is_valid_history(message.history) && message.history.back().term == message.term);
  }
  if (!in.complete()) return malformed("Hello");
  return message;
}

Result<ClientMessage> decode_cluster_name(FrameReader& in) {
  ClusterName message;
  message.cluster.id = in.text();
  message.cluster.dir = in.text();
  const bool has_token = in.remaining() > 0;
  if (has_token) message.token = in.text();
  if (!in.complete() || has_token == message.token.empty()) return malformed("ClusterName");
  return message;
}

Result<ClientMessage> decode_rel_info_request(FrameReader& in) {
  RelInfoRequest message;
  message.request_id = in.u64();
  message.spcnode = in.u32();
  message.dbnode = in.u32();
  message.relnode = in.u32();
  message.at = in.read_at();
  if (!in.complete()) return malformed("RelInfoRequest");
  return message;
}

Result<ClientMessage> decode_list_rels_request(FrameReader& in) {
  ListRelsRequest message;
  message.request_id = in.u64();
  message.spcnode = in.u32();
  message.dbnode = in.u32();
  message.at = in.read_at();
  if (!in.complete()) return malformed("ListRelsRequest");
  return message;
}

Result<ClientMessage> decode_get_pages_request(FrameReader& in) {
  GetPagesRequest message;
  message.request_id = in.u64();
  const uint8_t kind = in.u8();
  if (kind == static_cast<uint8_t>(OwnerKind::kRel))
    message.owner = in.rel();
  else if (kind == static_cast<uint8_t>(OwnerKind::kSlru))
    message.owner = in.segment();
  else
    return malformed("GetPagesRequest: unknown kind of pages");
  message.at = in.read_at();
  message.blknos.resize(in.count(sizeof(uint32_t)));
  for (uint32_t& blkno : message.blknos) blkno = in.u32();
  if (!in.complete() || message.blknos.empty() || message.blknos.size() > kMaxPagesPerRequest)
    return malformed("GetPagesRequest");
  return message;
}

Result<ClientMessage> decode_list_slru_request(FrameReader& in) {
  ListSlruRequest message;
  message.request_id = in.u64();
  message.at = in.read_at();
  if (!in.complete()) return malformed("ListSlruRequest");
  return message;
}

Result<ClientMessage> decode_progress_request(FrameReader& in) {
  ProgressRequest message;
  message.request_id = in.u64();
  message.max_unflushed_bytes = in.u64();
  message.commit_lsn = in.lsn();
  message.safekeeper = in.text();
  if (!in.complete()) return malformed("ProgressRequest");
  return message;
}

Result<ServerMessage> decode_progress_reply(FrameReader& in) {
  const ProgressReply message{in.u64(), in.lsn(), in.lsn(), in.lsn(), in.u32()};
  if (!in.complete()) return malformed("ProgressReply");
  return message;
}

Result<ClientMessage> decode_bootstrap_request(FrameReader& in) {
  BootstrapRequest message;
  message.request_id = in.u64();
  message.lsn = in.lsn();
  message.wal_source = in.text();
  if (!in.complete()) return malformed("BootstrapRequest");
  return message;
}

Result<ClientMessage> decode_bootstrap_files_request(FrameReader& in) {
  BootstrapFilesRequest message;
  message.request_id = in.u64();
  message.lsn = in.lsn();
  const ByteView cursor = in.blob();
  message.cursor.assign(cursor.begin(), cursor.end());
  if (!in.complete() || cursor.size() > kMaxCursorLength) return malformed("BootstrapFilesRequest");
  return message;
}

Result<ServerMessage> decode_hello_ack(FrameReader& in) {
  HelloAck message;
  message.pg_version = in.u32();
  message.last_record_lsn = in.lsn();
  if (!in.complete()) return malformed("HelloAck");
  return message;
}

Result<ServerMessage> decode_error_reply(FrameReader& in) {
  ErrorReply message;
  message.request_id = in.u64();
  message.error.code = static_cast<ErrorCode>(in.u16());
  message.error.message = in.text();
  if (!in.complete()) return malformed("ErrorReply");
  return message;
}

Result<ServerMessage> decode_rel_info_reply(FrameReader& in) {
  RelInfoReply message;
  message.request_id = in.u64();
  for (std::optional<uint32_t>& nblocks : message.nblocks) {
    const bool exists = in.flag();
    const uint32_t size = in.u32();
    if (exists) nblocks = size;
  }
  if (!in.complete()) return malformed("RelInfoReply");
  return message;
}

Result<ServerMessage> decode_list_rels_reply(FrameReader& in) {
  ListRelsReply message;
  message.request_id = in.u64();
  message.rels.resize(in.count(4 * 4 + 1));
  for (RelSize& size : message.rels) {
    size.rel = in.rel();
    size.nblocks = in.u32();
  }
  if (!in.complete()) return malformed("ListRelsReply");
  return message;
}

Result<ServerMessage> decode_get_pages_reply(FrameReader& in) {
  GetPagesReply message;
  message.request_id = in.u64();
  message.pages.resize(in.count(2));
  if (message.pages.size() > kMaxPagesPerRequest) return malformed("GetPagesReply");
  for (PageResult& result : message.pages) {
    const uint16_t code = in.u16();
    if (code == 0)
      result.page = in.raw(kPageSize);
    else
      result.error = Error{static_cast<ErrorCode>(code), in.text()};
  }
  if (!in.complete()) return malformed("GetPagesReply");
  return message;
}

Result<ServerMessage> decode_list_slru_reply(FrameReader& in) {
  ListSlruReply message;
  message.request_id = in.u64();
  message.segments = in.slru_sizes();
  if (!in.complete()) return malformed("ListSlruReply");
  return message;
}

// Returns whether the path stays inside the data directory. This is checked because the compute writes these files.
bool is_inner_path(std::string_view path) {
  if (path.empty() || path.front() == '/' || path.find('\0') != path.npos) return false;
  size_t at = 0;
  while (at <= path.size()) {
    const size_t end = std::min(path.find('/', at), path.size());
    const std::string_view part = path.substr(at, end - at);
    if (part.empty() || part == "." || part == "..") return false;
    at = end + 1;
  }
  return true;
}

Result<ServerMessage> decode_bootstrap_reply(FrameReader& in) {
  BootstrapReply message;
  message.request_id = in.u64();
  message.pg_version = in.u32();
  message.system_identifier = in.u64();
  message.lsn = in.lsn();
  message.prev_record_start = in.lsn();
  const ByteView checkpoint = in.blob();
  const ByteView control_file = in.blob();
  message.control_file.assign(control_file.begin(), control_file.end());
  message.dirs.resize(in.count(4));
  for (std::string& dir : message.dirs) {
    dir = in.text();
    in.refuse_unless(is_inner_path(dir));
  }
  message.files.resize(in.count(4 + 4 + 4));
  for (BootstrapFile& file : message.files) {
    file.path = in.text();
    file.mode = in.u32();
    const ByteView content = in.blob();
    file.content.assign(content.begin(), content.end());
    in.refuse_unless(is_inner_path(file.path));
  }
  message.slru_segments = in.slru_sizes();
  message.is_branch = in.flag();
  if (!in.complete() || !is_supported_pg_version(message.pg_version)) return malformed("BootstrapReply");
  HELIUM_ASSIGN(message.checkpoint, pg::decode_checkpoint(checkpoint, static_cast<int>(message.pg_version)));
  return message;
}

Result<ServerMessage> decode_bootstrap_files_reply(FrameReader& in) {
  BootstrapFilesReply message;
  message.request_id = in.u64();
  message.pieces.resize(in.count(4 + 4 + 8 + 8 + 4));
  for (BootstrapPiece& piece : message.pieces) {
    piece.path = in.text();
    piece.mode = in.u32();
    piece.offset = in.u64();
    piece.file_size = in.u64();
    const ByteView content = in.blob();
    piece.content.assign(content.begin(), content.end());
    in.refuse_unless(is_inner_path(piece.path) && piece.offset <= piece.file_size &&
                     content.size() <= piece.file_size - piece.offset);
  }
  const ByteView next = in.blob();
  message.next.assign(next.begin(), next.end());
  if (!in.complete() || next.size() > kMaxCursorLength) return malformed("BootstrapFilesReply");
  return message;
}

Result<ServerMessage> decode_reply_part(FrameReader& in) {
  ReplyPart message;
  message.request_id = in.u64();
  message.last = in.flag();
  message.bytes = in.raw(in.remaining());
  if (!in.complete() || message.bytes.empty()) return malformed("ReplyPart");
  return message;
}

}  // namespace

Bytes encode(const ClusterName& message) {
  FrameWriter out(PageMessageType::kClusterName);
  out.text(message.cluster.id);
  out.text(message.cluster.dir);
  if (!message.token.empty()) out.text(message.token);
  return out.finish();
}

Bytes encode(const Hello& message) {
  FrameWriter out(PageMessageType::kHello);
  out.u32(kPageServiceMagic);
  out.u16(kPageServiceVersion);
  out.raw(message.timeline.tenant.bytes.data(), 16);
  out.raw(message.timeline.timeline.bytes.data(), 16);
  out.u32(message.shard_number);
  out.u32(message.shard_split);
  out.u64(message.term);
  out.u8(message.primary);
  if (!message.history.empty()) {
    CHECK(message.history.size() <= kMaxHelloTerms);
    out.u32(static_cast<uint32_t>(message.history.size()));
    for (const TermSwitch& entry : message.history) {
      out.u64(entry.term);
      out.lsn(entry.lsn);
    }
  }
  return out.finish();
}

Bytes encode(const HelloAck& message) {
  FrameWriter out(PageMessageType::kHelloAck);
  out.u32(message.pg_version);
  out.lsn(message.last_record_lsn);
  return out.finish();
}

Bytes encode(const ErrorReply& message) {
  FrameWriter out(PageMessageType::kErrorReply);
  out.u64(message.request_id);
  out.u16(static_cast<uint16_t>(message.error.code));
  out.text(message_with_hint(message.error));
  return out.finish();
}

Bytes encode(const RelInfoRequest& message) {
  FrameWriter out(PageMessageType::kRelInfoRequest);
  out.u64(message.request_id);
  out.u32(message.spcnode);
  out.u32(message.dbnode);
  out.u32(message.relnode);
  out.read_at(message.at);
  return out.finish();
}

Bytes encode(const ListRelsRequest& message) {
  FrameWriter out(PageMessageType::kListRelsRequest);
  out.u64(message.request_id);
  out.u32(message.spcnode);
  out.u32(message.dbnode);
  out.read_at(message.at);
  return out.finish();
}

Bytes encode(const GetPagesRequest& message) {
  CHECK(!message.blknos.empty());
  CHECK(message.blknos.size() <= kMaxPagesPerRequest);
  FrameWriter out(PageMessageType::kGetPagesRequest);
  out.u64(message.request_id);
  if (const auto* rel = std::get_if<pg::RelTag>(&message.owner)) {
    out.u8(static_cast<uint8_t>(OwnerKind::kRel));
    out.rel(*rel);
  } else {
    out.u8(static_cast<uint8_t>(OwnerKind::kSlru));
    out.segment(std::get<pg::SlruSegment>(message.owner));
  }
  out.read_at(message.at);
  out.u32(static_cast<uint32_t>(message.blknos.size()));
  for (const uint32_t blkno : message.blknos) out.u32(blkno);
  return out.finish();
}

Bytes encode(const ListSlruRequest& message) {
  FrameWriter out(PageMessageType::kListSlruRequest);
  out.u64(message.request_id);
  out.read_at(message.at);
  return out.finish();
}

Bytes encode(const ProgressRequest& message) {
  FrameWriter out(PageMessageType::kProgressRequest);
  out.u64(message.request_id);
  out.u64(message.max_unflushed_bytes);
  out.lsn(message.commit_lsn);
  out.text(message.safekeeper);
  return out.finish();
}

Bytes encode(const ProgressReply& message) {
  FrameWriter out(PageMessageType::kProgressReply);
  out.u64(message.request_id);
  for (const Lsn lsn : {message.received_lsn, message.flushed_lsn, message.uploaded_lsn}) out.lsn(lsn);
  out.u32(message.compaction_debt);
  return out.finish();
}

Bytes encode(const BootstrapRequest& message) {
  FrameWriter out(PageMessageType::kBootstrapRequest);
  out.u64(message.request_id);
  out.lsn(message.lsn);
  out.text(message.wal_source);
  return out.finish();
}

Bytes encode(const BootstrapFilesRequest& message) {
  CHECK(message.cursor.size() <= kMaxCursorLength);
  FrameWriter out(PageMessageType::kBootstrapFilesRequest);
  out.u64(message.request_id);
  out.lsn(message.lsn);
  out.blob(message.cursor);
  return out.finish();
}

Bytes encode(const RelInfoReply& message) {
  FrameWriter out(PageMessageType::kRelInfoReply);
  out.u64(message.request_id);
  for (const std::optional<uint32_t>& nblocks : message.nblocks) {
    out.u8(nblocks.has_value());
    out.u32(nblocks.value_or(0));
  }
  return out.finish();
}

Bytes encode(const ListRelsReply& message) {
  FrameWriter out(PageMessageType::kListRelsReply);
  out.u64(message.request_id);
  out.u32(static_cast<uint32_t>(message.rels.size()));
  for (const RelSize& size : message.rels) {
    out.rel(size.rel);
    out.u32(size.nblocks);
  }
  return out.finish();
}

GetPagesReplyWriter::GetPagesReplyWriter(uint64_t request_id, size_t pages) {
  FrameWriter out(PageMessageType::kGetPagesReply);
  out.u64(request_id);
  out.u32(static_cast<uint32_t>(pages));
  frame_ = out.take();
  frame_.reserve(frame_.size() + pages * (sizeof(uint16_t) + kPageSize));
}

MutableByteView GetPagesReplyWriter::add(ByteView page) {
  CHECK(page.size() == kPageSize);
  frame_.resize(frame_.size() + sizeof(uint16_t));  // Error code 0 means that a page follows.
  frame_.insert(frame_.end(), page.begin(), page.end());
  return MutableByteView(frame_).last(kPageSize);
}

void GetPagesReplyWriter::add(const Error& error) {
  ByteWriter out;
  out.u16(static_cast<uint16_t>(error.code));
  out.text(message_with_hint(error));
  frame_.insert(frame_.end(), out.view().begin(), out.view().end());
}

Bytes GetPagesReplyWriter::finish() {
  store(frame_.data(), static_cast<uint32_t>(frame_.size() - sizeof(uint32_t)));
  return std::move(frame_);
}

Bytes encode(const GetPagesReply& message) {
  GetPagesReplyWriter out(message.request_id, message.pages.size());
  for (const PageResult& result : message.pages) {
    if (result.error)
      out.add(*result.error);
    else
      out.add(result.page);
  }
  return out.finish();
}

Bytes encode(const ListSlruReply& message) {
  FrameWriter out(PageMessageType::kListSlruReply);
  out.u64(message.request_id);
  out.slru_sizes(message.segments);
  return out.finish();
}

Bytes encode(const BootstrapReply& message) {
  FrameWriter out(PageMessageType::kBootstrapReply);
  out.u64(message.request_id);
  out.u32(message.pg_version);
  out.u64(message.system_identifier);
  out.lsn(message.lsn);
  out.lsn(message.prev_record_start);
  out.blob(pg::encode_checkpoint(message.checkpoint, static_cast<int>(message.pg_version)));
  out.blob(message.control_file);
  out.u32(static_cast<uint32_t>(message.dirs.size()));
  for (const std::string& dir : message.dirs) out.text(dir);
  out.u32(static_cast<uint32_t>(message.files.size()));
  for (const BootstrapFile& file : message.files) {
    out.text(file.path);
    out.u32(file.mode);
    out.blob(file.content);
  }
  out.slru_sizes(message.slru_segments);
  out.u8(message.is_branch);
  return out.finish();
}

Bytes encode(const BootstrapFilesReply& message) {
  CHECK(message.next.size() <= kMaxCursorLength);
  FrameWriter out(PageMessageType::kBootstrapFilesReply);
  out.u64(message.request_id);
  out.u32(static_cast<uint32_t>(message.pieces.size()));
  for (const BootstrapPiece& piece : message.pieces) {
    out.text(piece.path);
    out.u32(piece.mode);
    out.u64(piece.offset);
    out.u64(piece.file_size);
    out.blob(piece.content);
  }
  out.blob(message.next);
  return out.finish();
}

Bytes encode(const ReplyPart& message) {
  FrameWriter out(PageMessageType::kReplyPart);
  out.u64(message.request_id);
  out.u8(message.last);
  out.raw(message.bytes);
  return out.finish();
}

Result<Bytes> frames_of_reply(Bytes reply, uint64_t request_id, size_t frame_max) {
  const size_t length = reply.size() - sizeof(uint32_t);
  if (length <= frame_max) return reply;
  if (length > kMaxReplyLength)
    return fail(ErrorCode::kInvalid, "the response of " + std::to_string(length) +
                                         " bytes exceeds the protocol's limit of " + std::to_string(kMaxReplyLength));
  Bytes frames;
  ByteView remaining_bytes = ByteView(reply).subspan(sizeof(uint32_t));
  const size_t part_length = std::min(kReplyPartLength, frame_max);
  frames.reserve(length + (length / part_length + 1) * 16);
  while (!remaining_bytes.empty()) {
    const ByteView bytes = remaining_bytes.first(std::min(remaining_bytes.size(), part_length));
    remaining_bytes = remaining_bytes.subspan(bytes.size());
    const Bytes frame = encode(ReplyPart{request_id, remaining_bytes.empty(), bytes});
    frames.insert(frames.end(), frame.begin(), frame.end());
  }
  return frames;
}

Result<std::optional<ServerMessage>> ReplyAssembler::add(ServerMessage message) {
  const auto* part = std::get_if<ReplyPart>(&message);
  if (part == nullptr) return std::optional(std::move(message));
  if (buffered_bytes_ + part->bytes.size() > kMaxReplyLength)
    return fail(ErrorCode::kCorrupt,
                "decode page service message: incomplete replies exceed " + std::to_string(kMaxReplyLength) + " bytes");
  Bytes& open = incomplete_[part->request_id];
  open.insert(open.end(), part->bytes.begin(), part->bytes.end());
  buffered_bytes_ += part->bytes.size();
  if (!part->last) return std::nullopt;
  complete_reply_ = std::move(open);
  buffered_bytes_ -= complete_reply_.size();
  incomplete_.erase(part->request_id);
  const uint8_t type = load<uint8_t>(complete_reply_.data());
  if (type == static_cast<uint8_t>(PageMessageType::kReplyPart)) return malformed("ReplyPart");
  HELIUM_ASSIGN(ServerMessage reply, decode_server_message(type, ByteView(complete_reply_).subspan(1)));
  if (request_id_of(reply) != part->request_id) return malformed("ReplyPart: its request id differs from the reply's");
  return std::optional(std::move(reply));
}

Result<FrameHeader> decode_frame_header(std::span<const std::byte, kFrameHeaderSize> bytes) {
  const uint32_t length = load<uint32_t>(bytes.data());
  if (length == 0 || length > kMaxFrameLength)
    return fail(ErrorCode::kCorrupt, "decode page service frame: invalid length " + std::to_string(length) +
                                         "; the peer does not use this protocol");
  return FrameHeader{.type = load<uint8_t>(bytes.data() + 4), .payload_size = length - 1};
}

Result<ClientMessage> decode_client_message(uint8_t type, ByteView payload) {
  FrameReader in(payload);
  switch (static_cast<PageMessageType>(type)) {
    case PageMessageType::kHello: return decode_hello(in);
    case PageMessageType::kClusterName: return decode_cluster_name(in);
    case PageMessageType::kRelInfoRequest: return decode_rel_info_request(in);
    case PageMessageType::kListRelsRequest: return decode_list_rels_request(in);
    case PageMessageType::kGetPagesRequest: return decode_get_pages_request(in);
    case PageMessageType::kListSlruRequest: return decode_list_slru_request(in);
    case PageMessageType::kBootstrapRequest: return decode_bootstrap_request(in);
    case PageMessageType::kBootstrapFilesRequest: return decode_bootstrap_files_request(in);
    case PageMessageType::kProgressRequest: return decode_progress_request(in);
    default: return malformed("client message of type " + std::to_string(type));
  }
}

Result<ServerMessage> decode_server_message(uint8_t type, ByteView payload) {
  FrameReader in(payload);
  switch (static_cast<PageMessageType>(type)) {
    case PageMessageType::kHelloAck: return decode_hello_ack(in);
    case PageMessageType::kErrorReply: return decode_error_reply(in);
    case PageMessageType::kRelInfoReply: return decode_rel_info_reply(in);
    case PageMessageType::kListRelsReply: return decode_list_rels_reply(in);
    case PageMessageType::kGetPagesReply: return decode_get_pages_reply(in);
    case PageMessageType::kListSlruReply: return decode_list_slru_reply(in);
    case PageMessageType::kBootstrapReply: return decode_bootstrap_reply(in);
    case PageMessageType::kBootstrapFilesReply: return decode_bootstrap_files_reply(in);
    case PageMessageType::kReplyPart: return decode_reply_part(in);
    case PageMessageType::kProgressReply: return decode_progress_reply(in);
    default: return malformed("server message of type " + std::to_string(type));
  }
}

uint64_t request_id_of(const ServerMessage& message) {
  return std::visit(
      [](const auto& m) -> uint64_t {
        if constexpr (requires { m.request_id; })
          return m.request_id;
        else
          return 0;
      },
      message);
}

}  // namespace helium::wire
