// Codec for the page service protocol, with which a compute requests relation sizes, pages and its bootstrap (the data
// needed to start PostgreSQL) from a pageserver.
//
// A connection carries frames in both directions. All integers are little-endian.
//
//   offset  size  field    meaning
//        0     4  length   bytes after this field: type and payload, 1 to kMaxFrameLength
//        4     1  type     PageMessageType
//        5     …  payload  depends on the type; docs/protocols/page_service.md has each one and an annotated hex dump
//
// The client sends a ClusterName if it knows its cluster, then sends Hello and waits for HelloAck. After that, each
// request carries a nonzero id chosen by the client. It gets exactly one response with that id, either its reply or an
// ErrorReply. Responses may arrive in any order. An ErrorReply with id 0 applies to the connection. With the code
// kFenced, it means that the pageserver has seen a later term and the compute must stop.
// A reply longer than a frame is sent in parts, which ReplyAssembler joins.
//
// Views in decoded messages point into the frame's bytes. Decoding treats its input as untrusted and fails with
// kCorrupt. The functions are pure and can be called from any thread.

#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/cluster_identity.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/shard_id.h"
#include "common/pg/files/control_file.h"
#include "common/pg/rel.h"
#include "common/wire/term_history.h"

namespace helium::wire {

inline constexpr uint32_t kPageServiceMagic = 0x314D4C48;  // "HLM1" in stream order
inline constexpr uint16_t kPageServiceVersion = 6;         // A server accepts no other version in Hello.
inline constexpr size_t kFrameHeaderSize = 4 + 1;
inline constexpr uint32_t kMaxFrameLength = 64 * 1024 * 1024;
inline constexpr size_t kReplyPartLength = 4 * 1024 * 1024;
inline constexpr size_t kMaxReplyLength = size_t{2} * 1024 * 1024 * 1024 - 1;  // Total over all parts of one reply.
inline constexpr size_t kMaxHelloTerms = 64;
inline constexpr uint32_t kMaxCursorLength = 64;
inline constexpr uint32_t kMaxPagesPerRequest = 128;
inline constexpr uint32_t kPageSize = 8192;

// These values are sent on the wire. A new message must get a new value.
enum class PageMessageType : uint8_t {
  kHello = 1,
  kHelloAck = 2,
  kErrorReply = 3,
  kClusterName = 4,
  kRelInfoRequest = 10,
  kRelInfoReply = 11,
  kListRelsRequest = 12,
  kListRelsReply = 13,
  kGetPagesRequest = 14,
  kGetPagesReply = 15,
  kListSlruRequest = 16,
  kListSlruReply = 17,
  kBootstrapRequest = 18,
  kBootstrapReply = 19,
  kReplyPart = 20,
  kBootstrapFilesRequest = 21,
  kBootstrapFilesReply = 22,
  kProgressRequest = 23,
  kProgressReply = 24,
};

// Selects the version that a read returns. The pageserver waits until its last_record_lsn reaches not_modified_since (0
// means no wait). It then returns the newest version at or before min(read_lsn, last_record_lsn). A read_lsn of
// Lsn::max() selects the latest version.
struct ReadAt {
  Lsn read_lsn;
  Lsn not_modified_since;
  friend bool operator==(const ReadAt&, const ReadAt&) = default;
};

// --- handshake and errors

// A message that a client sends before Hello to name the Helium cluster that it belongs to. It gets no response. If the
// pageserver belongs to another cluster, it rejects the following Hello with kInvalid.
struct ClusterName {
  ClusterIdentity cluster;
  std::string token{};  // Authenticates the client. Not sent if empty.
  friend bool operator==(const ClusterName&, const ClusterName&) = default;
};

struct Hello {
  TenantTimelineId timeline;
  // The term in which the client's compute was elected. Tools send 0, which exempts them from the kFenced error that a
  // compute with an outdated term gets.
  uint64_t term = 0;
  bool primary = false;  // True for a compute that writes, false for tools and replicas.
  // The last entries (at most kMaxHelloTerms) of the term history with which a primary was elected. If the pageserver
  // holds WAL of a different history, it responds with kExists to the Hello or to any later request.
  TermHistory history{};
  uint32_t shard_number = 0, shard_split = 0;

  ShardId shard() const { return {timeline.tenant, shard_number, shard_split}; }
  friend bool operator==(const Hello&, const Hello&) = default;
};

struct HelloAck {
  uint32_t pg_version = 0;  // major version
  Lsn last_record_lsn;
  friend bool operator==(const HelloAck&, const HelloAck&) = default;
};

struct ErrorReply {
  uint64_t request_id = 0;  // 0 if the error applies to the connection.
  Error error;
};

// --- requests

// Requests the sizes of all four forks of one relation.
struct RelInfoRequest {
  uint64_t request_id = 0;
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  uint32_t relnode = 0;
  ReadAt at;
  friend bool operator==(const RelInfoRequest&, const RelInfoRequest&) = default;
};

// Requests the size of each fork of each relation that a database has in a tablespace. dbnode 0 selects the shared
// relations.
struct ListRelsRequest {
  uint64_t request_id = 0;
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  ReadAt at;
  friend bool operator==(const ListRelsRequest&, const ListRelsRequest&) = default;
};

// Identifies a relation fork (whose block numbers span all its segment files) or an SLRU segment (block numbers 0 to
// 31).
using BlockOwner = std::variant<pg::RelTag, pg::SlruSegment>;

struct GetPagesRequest {
  uint64_t request_id = 0;
  BlockOwner owner;
  ReadAt at;
  std::vector<uint32_t> blknos;  // The block numbers to read: at least one, at most kMaxPagesPerRequest.
  friend bool operator==(const GetPagesRequest&, const GetPagesRequest&) = default;
};

// Requests the size of each segment of each SLRU.
struct ListSlruRequest {
  uint64_t request_id = 0;
  ReadAt at;
  friend bool operator==(const ListSlruRequest&, const ListSlruRequest&) = default;
};

// Requests the data that a compute needs to start at exactly `lsn`, which must be the end of a record. The pageserver
// waits until it has that WAL, and fetches it from `wal_source` if necessary. A shard other than 0 lacks that
// data. It waits and checks the start like shard 0, and then responds with a ProgressReply.
struct BootstrapRequest {
  uint64_t request_id = 0;
  Lsn lsn;
  std::string wal_source;  // "host:port" of a safekeeper at which `lsn` is committed. May be empty.
  friend bool operator==(const BootstrapRequest&, const BootstrapRequest&) = default;
};

// Requests the next batch of the timeline's two-phase and auxiliary files at `lsn`, which may be numerous or large.
// `cursor` is empty in the first request, and the previous reply's `next` afterwards.
struct BootstrapFilesRequest {
  uint64_t request_id = 0;
  Lsn lsn;
  Bytes cursor;
  friend bool operator==(const BootstrapFilesRequest&, const BootstrapFilesRequest&) = default;
};

// Requests the pageserver's progress on the timeline's WAL, for backpressure. The pageserver responds without waiting
// for WAL. A compute that throttles writers based on the reply uses the fields below to help the pageserver catch up.
struct ProgressRequest {
  uint64_t request_id = 0;
  uint64_t max_unflushed_bytes = UINT64_MAX;  // The pageserver flushes if more WAL than this is only in memory.
  Lsn commit_lsn;
  std::string safekeeper;  // "host:port" of a safekeeper that has WAL up to commit_lsn. Usually empty.
  friend bool operator==(const ProgressRequest&, const ProgressRequest&) = default;
};

// --- replies

// How far the pageserver has received the timeline's WAL, flushed it to its disk, and uploaded it to the object store.
// An LSN of 0 means unknown.
struct ProgressReply {
  uint64_t request_id = 0;
  Lsn received_lsn;
  Lsn flushed_lsn;
  Lsn uploaded_lsn;              // Also 0 if the pageserver no longer owns the tenant and has stopped uploading.
  uint32_t compaction_debt = 0;  // The number of excess layer files that wait for compaction.
  friend bool operator==(const ProgressReply&, const ProgressReply&) = default;
};

// `nblocks` holds the size of each fork in blocks, indexed by pg::Fork, or nullopt if the fork does not exist. An
// unlogged relation has an init fork but no main fork. The compute creates the main fork from the init fork.
struct RelInfoReply {
  uint64_t request_id = 0;
  std::array<std::optional<uint32_t>, pg::kForkCount> nblocks;
  friend bool operator==(const RelInfoReply&, const RelInfoReply&) = default;
};

struct RelSize {
  pg::RelTag rel;
  uint32_t nblocks = 0;
  friend bool operator==(const RelSize&, const RelSize&) = default;
};
struct ListRelsReply {
  uint64_t request_id = 0;
  std::vector<RelSize> rels;  // Sorted in ascending order of the relation tag.
  friend bool operator==(const ListRelsReply&, const ListRelsReply&) = default;
};

// The result for one requested page. Results are in request order, and an error on one page does not affect the others.
struct PageResult {
  std::optional<Error> error;  // Empty if `page` is valid.
  ByteView page;               // kPageSize bytes, or empty with an error
};
struct GetPagesReply {
  uint64_t request_id = 0;
  std::vector<PageResult> pages;
};

// Encodes a GetPagesReply one page at a time. Each page is copied while it is still in the CPU cache, and the caller
// does not need to keep it.
class GetPagesReplyWriter {
 public:
  GetPagesReplyWriter(uint64_t request_id, size_t pages);  // The caller must call add() exactly `pages` times.
  MutableByteView add(ByteView page);                      // Returns the copy in the frame, valid until the next call.
  void add(const Error& error);
  Bytes finish();

 private:
  Bytes frame_;
};

struct SlruSize {
  pg::SlruSegment segment;
  uint32_t npages = 0;  // Number of pages in the segment file, 1 to 32.
  friend bool operator==(const SlruSize&, const SlruSize&) = default;
};
struct ListSlruReply {
  uint64_t request_id = 0;
  std::vector<SlruSize> segments;  // Sorted in ascending order of the segment.
  friend bool operator==(const ListSlruReply&, const ListSlruReply&) = default;
};

// A small file of the data directory. `path` is relative to that directory and contains no "..". If `mode` has S_IFLNK,
// the entry is a tablespace (pg_tblspc/OID) and `content` is its location.
struct BootstrapFile {
  std::string path;
  uint32_t mode = 0600;
  Bytes content;
  friend bool operator==(const BootstrapFile&, const BootstrapFile&) = default;
};
struct BootstrapReply {
  uint64_t request_id = 0;
  uint32_t pg_version = 0;
  uint64_t system_identifier = 0;
  Lsn lsn;                // The LSN at which the compute starts.
  Lsn prev_record_start;  // Start of the record that ends at `lsn`.
  // PostgreSQL's counters (next xid, next oid and so on) as of `lsn`. The compute fills in `redo` and `time` itself.
  pg::Checkpoint checkpoint;
  Bytes control_file;             // A template for pg_control, 8192 bytes.
  std::vector<std::string> dirs;  // Directories to create in the data directory, such as "base/1".
  // PG_VERSION, relation maps and similar files.
  std::vector<BootstrapFile> files;
  std::vector<SlruSize> slru_segments;
  bool is_branch = false;  // The timeline has an ancestor, so subscriptions in its catalogs may belong to the ancestor.
  friend bool operator==(const BootstrapReply&, const BootstrapReply&) = default;
};

// A piece of a file in the data directory. Most files have a single piece. Pieces may arrive in any order, interleaved
// with those of other files. A file with missing pieces was never completely stored and must be ignored.
struct BootstrapPiece {
  std::string path;
  uint32_t mode = 0600;
  uint64_t offset = 0;  // Position of `content` in the file.
  uint64_t file_size = 0;
  Bytes content;
  friend bool operator==(const BootstrapPiece&, const BootstrapPiece&) = default;
};
struct BootstrapFilesReply {
  uint64_t request_id = 0;
  std::vector<BootstrapPiece> pieces;
  Bytes next;  // The cursor for the next request. Empty in the last reply.
  friend bool operator==(const BootstrapFilesReply&, const BootstrapFilesReply&) = default;
};

// A part of a reply that is longer than a frame. The parts, in order, make up the reply's type and payload. Other
// replies and their parts may be interleaved with them.
struct ReplyPart {
  uint64_t request_id = 0;
  bool last = false;
  ByteView bytes;
};

// --- codec

// Each overload returns a complete frame. Encoding a message that exceeds a limit above is a bug (CHECK). The exception
// is that a reply may be longer than a frame, and frames_of_reply() then splits it.
Bytes encode(const ClusterName& message);
Bytes encode(const Hello& message);
Bytes encode(const HelloAck& message);
Bytes encode(const ErrorReply& message);
Bytes encode(const RelInfoRequest& message);
Bytes encode(const ListRelsRequest& message);
Bytes encode(const GetPagesRequest& message);
Bytes encode(const ListSlruRequest& message);
Bytes encode(const BootstrapRequest& message);
Bytes encode(const BootstrapFilesRequest& message);
Bytes encode(const ProgressRequest& message);
Bytes encode(const ProgressReply& message);
Bytes encode(const RelInfoReply& message);
Bytes encode(const ListRelsReply& message);
Bytes encode(const GetPagesReply& message);
Bytes encode(const ListSlruReply& message);
Bytes encode(const BootstrapReply& message);
Bytes encode(const BootstrapFilesReply& message);
Bytes encode(const ReplyPart& message);

// Returns the bytes to send for an encoded reply: the reply itself if it fits in a frame, or else a sequence of
// ReplyPart frames. Returns kInvalid if the reply is too long for the protocol.
Result<Bytes> frames_of_reply(Bytes reply, uint64_t request_id, size_t frame_max = kMaxFrameLength);

struct FrameHeader {
  uint8_t type = 0;           // A PageMessageType, or an unknown value.
  uint32_t payload_size = 0;  // Number of bytes that follow the header.
};
// Returns kCorrupt if the length is 0 or exceeds kMaxFrameLength.
Result<FrameHeader> decode_frame_header(std::span<const std::byte, kFrameHeaderSize> bytes);

// A server decodes ClientMessages and a client decodes ServerMessages. Decoding returns kCorrupt for a message that is
// malformed, unknown or meant for the other side, and kUnsupportedVersion for a Hello of an unsupported protocol
// version.
using ClientMessage = std::variant<Hello, ClusterName, RelInfoRequest, ListRelsRequest, GetPagesRequest,
                                   ListSlruRequest, BootstrapRequest, BootstrapFilesRequest, ProgressRequest>;
using ServerMessage = std::variant<HelloAck, ErrorReply, RelInfoReply, ListRelsReply, GetPagesReply, ListSlruReply,
                                   BootstrapReply, BootstrapFilesReply, ReplyPart, ProgressReply>;
Result<ClientMessage> decode_client_message(uint8_t type, ByteView payload);
Result<ServerMessage> decode_server_message(uint8_t type, ByteView payload);

// Returns the id of the request that the message responds to, or 0 for HelloAck.
uint64_t request_id_of(const ServerMessage& message);

// Joins ReplyParts into whole replies. Use one per connection, and discard it with its incomplete replies when the
// connection is lost. Not thread safe.
class ReplyAssembler {
 public:
  // Returns `message` unchanged if it is not a part, the whole reply if it is the last part, and nullopt if more parts
  // must follow. Views in the result are valid until the next call. Fails with kCorrupt.
  Result<std::optional<ServerMessage>> add(ServerMessage message);

 private:
  std::map<uint64_t, Bytes> incomplete_;
  size_t buffered_bytes_ = 0;
  Bytes complete_reply_;
};

}  // namespace helium::wire
