// Page service protocol: how a compute asks a pageserver for relation sizes, pages and its bootstrap. Pure codec.
//
// A connection carries frames in both directions, all integers little-endian:
//
//   offset  size  field    meaning
//        0     4  length   bytes behind this field: type and payload, 1 to kMaxFrameLength
//        4     1  type     PageMessageType
//        5     …  payload  by type, docs/protocols/page_service.md has each one and a worked hex dump
//
// The client sends Hello first, behind a ClusterName if it was told its cluster, and waits for HelloAck. Then each request carries an id of the client's choice, not 0,
// and gets exactly one answer with that id: its reply, or an ErrorReply. Answers may come in any order. An ErrorReply
// with id 0 is about the connection: kFenced says that a later term was seen, and that the asker must end.
// A reply that is longer than a frame comes in parts, which ReplyAssembler puts together (from protocol version 2 on).
//
// Ownership: views in decoded messages point into the frame's bytes. Errors: decoding untrusted bytes gives kCorrupt.
// Threads: pure functions, safe from any thread.

#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/cluster_identity.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "pg/control_file.h"
#include "pg/rel.h"
#include "wire/term_history.h"

namespace helium::wire {

inline constexpr uint32_t kPageServiceMagic = 0x314D4C48;  // "HLM1" in stream order
inline constexpr uint16_t kPageServiceVersion = 4;     // ours; a client says its own
inline constexpr uint16_t kPageServiceVersionMin = 1;  // of clients that a server still answers
inline constexpr size_t kFrameHeaderSize = 4 + 1;
inline constexpr uint32_t kMaxFrameLength = 64 * 1024 * 1024;
inline constexpr size_t kReplyPartLength = 4 * 1024 * 1024;
inline constexpr size_t kMaxReplyLength = size_t{2} * 1024 * 1024 * 1024 - 1;  // of one reply, in however many parts
inline constexpr size_t kMaxHelloTerms = 64;
inline constexpr uint32_t kMaxCursorLength = 64;
inline constexpr uint32_t kMaxPagesPerRequest = 128;
inline constexpr uint32_t kPageSize = 8192;

// Numbers travel: give new messages new numbers.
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
  kReplyPart = 20,              // from version 2 on, as what follows
  kBootstrapFilesRequest = 21,
  kBootstrapFilesReply = 22,
  kProgressRequest = 23,        // from version 3 on, as what follows
  kProgressReply = 24,
};

// Where to read, and what to wait for: the newest version ≤ min(read_lsn, last_record_lsn), once last_record_lsn has
// reached not_modified_since (0: no wait). Lsn::max() as read_lsn means "all that is there".
struct ReadAt {
  Lsn read_lsn;
  Lsn not_modified_since;
  friend bool operator==(const ReadAt&, const ReadAt&) = default;
};

// --- both ways once

// Which cluster the client belongs to. Not answered; a pageserver of another cluster answers the Hello with kInvalid.
struct ClusterName {
  ClusterIdentity cluster;
  std::string token{};  // which proves it; not sent if empty
  friend bool operator==(const ClusterName&, const ClusterName&) = default;
};

struct Hello {
  TenantTimelineId timeline;
  uint64_t term = 0;     // the asker's own term; 0 for tools, which are never fenced
  bool primary = false;  // a compute that writes; false for tools and replicas
  uint16_t version = kPageServiceVersion;
  // From version 4 on: the last entries, at most kMaxHelloTerms, of the term history with which a primary was elected.
  // The pageserver answers kExists, now or to any later request, if it holds WAL of another history. Not sent if empty.
  TermHistory history{};
  friend bool operator==(const Hello&, const Hello&) = default;
};

struct HelloAck {
  uint32_t pg_version = 0;  // major
  Lsn last_record_lsn;
  friend bool operator==(const HelloAck&, const HelloAck&) = default;
};

struct ErrorReply {
  uint64_t request_id = 0;  // 0: the connection
  Error error;
};

// --- requests

// All four forks of one relation at once.
struct RelInfoRequest {
  uint64_t request_id = 0;
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  uint32_t relnode = 0;
  ReadAt at;
  friend bool operator==(const RelInfoRequest&, const RelInfoRequest&) = default;
};

// Every fork of every relation of a database in a tablespace (dbnode 0: the shared ones).
struct ListRelsRequest {
  uint64_t request_id = 0;
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  ReadAt at;
  friend bool operator==(const ListRelsRequest&, const ListRelsRequest&) = default;
};

// What holds the blocks: one fork of a relation (block numbers over all its segment files), or one SLRU segment
// (block numbers 0 to 31).
using BlockOwner = std::variant<pg::RelTag, pg::SlruSegment>;

struct GetPagesRequest {
  uint64_t request_id = 0;
  BlockOwner owner;
  ReadAt at;
  std::vector<uint32_t> blknos;  // 1 to kMaxPagesPerRequest
  friend bool operator==(const GetPagesRequest&, const GetPagesRequest&) = default;
};

// Every segment of every SLRU.
struct ListSlruRequest {
  uint64_t request_id = 0;
  ReadAt at;
  friend bool operator==(const ListSlruRequest&, const ListSlruRequest&) = default;
};

// What a compute needs to start at exactly `lsn` (X, a record end). The pageserver waits until it has that WAL, and
// takes it from the named safekeeper if need be.
struct BootstrapRequest {
  uint64_t request_id = 0;
  Lsn lsn;
  std::string wal_source;  // "host:port" of a safekeeper that has X committed; may be empty
  friend bool operator==(const BootstrapRequest&, const BootstrapRequest&) = default;
};

// The files of the timeline at `lsn` that may be many or large: two-phase and auxiliary ones. A few at a time: `cursor`
// is empty, then what the reply before said.
struct BootstrapFilesRequest {
  uint64_t request_id = 0;
  Lsn lsn;
  Bytes cursor;
  friend bool operator==(const BootstrapFilesRequest&, const BootstrapFilesRequest&) = default;
};

// How far the pageserver is with the timeline's WAL. It waits for no WAL. Who slows down by the answer says what lets the
// pageserver catch up.
struct ProgressRequest {
  uint64_t request_id = 0;
  uint64_t max_unflushed_bytes = UINT64_MAX;  // with more WAL than that in memory only, it flushes
  Lsn commit_lsn;
  std::string safekeeper;  // "host:port" of one that has WAL up to commit_lsn; mostly empty
  friend bool operator==(const ProgressRequest&, const ProgressRequest&) = default;
};

// --- replies

// A position of 0 is not known.
struct ProgressReply {
  uint64_t request_id = 0;
  Lsn received_lsn;
  Lsn flushed_lsn;
  Lsn uploaded_lsn;  // 0 also from a pageserver that has lost the tenant, and will upload no more
  friend bool operator==(const ProgressReply&, const ProgressReply&) = default;
};

// By pg::Fork number: the fork's size in blocks, or nothing where it does not exist. An unlogged relation has an init
// fork and no main fork: the compute makes its main fork from it.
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
  std::vector<RelSize> rels;  // ascending
  friend bool operator==(const ListRelsReply&, const ListRelsReply&) = default;
};

// The pages in the order asked for. A page that cannot be given does not spoil the others.
struct PageAnswer {
  std::optional<Error> error;  // nothing: `page` is right
  ByteView page;               // kPageSize bytes, or empty with an error
};
struct GetPagesReply {
  uint64_t request_id = 0;
  std::vector<PageAnswer> pages;
};

// Encodes a GetPagesReply page by page: each is copied while the processor still has it, and need not be kept.
class GetPagesReplyWriter {
 public:
  GetPagesReplyWriter(uint64_t request_id, size_t pages);  // so many are added
  MutableByteView add(ByteView page);                      // its copy, until the next call
  void add(const Error& error);
  Bytes finish();

 private:
  Bytes frame_;
};

struct SlruSize {
  pg::SlruSegment segment;
  uint32_t npages = 0;  // 1 to 32: pages of the segment's file
  friend bool operator==(const SlruSize&, const SlruSize&) = default;
};
struct ListSlruReply {
  uint64_t request_id = 0;
  std::vector<SlruSize> segments;  // ascending
  friend bool operator==(const ListSlruReply&, const ListSlruReply&) = default;
};

// A small file of the data directory; the path is relative to it, without "..". A mode with S_IFLNK: a tablespace
// (path pg_tblspc/OID), whose location is the content.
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
  Lsn lsn;                           // X
  Lsn prev_record_start;             // start of the record that ends at X
  pg::Checkpoint checkpoint;         // its counters are those at X; `redo` and `time` are the compute's to set
  Bytes control_file;                // 8192 bytes, a template
  std::vector<std::string> folders;  // "base/1", …
  std::vector<BootstrapFile> files;  // PG_VERSION, relation maps, …; for a client of version 1 also two-phase and auxiliary ones
  std::vector<SlruSize> slru_segments;
  bool is_branch = false;            // of another timeline: subscriptions in its catalogs may be that one's
  friend bool operator==(const BootstrapReply&, const BootstrapReply&) = default;
};

// A piece of a file of the data directory; most files have one. Pieces of a file may come in any order, and between those of
// others; one without all of its pieces was never complete, and does not count.
struct BootstrapPiece {
  std::string path;
  uint32_t mode = 0600;
  uint64_t offset = 0;     // of the content in the file
  uint64_t file_size = 0;
  Bytes content;
  friend bool operator==(const BootstrapPiece&, const BootstrapPiece&) = default;
};
struct BootstrapFilesReply {
  uint64_t request_id = 0;
  std::vector<BootstrapPiece> pieces;
  Bytes next;  // the cursor to go on with; empty: that was all
  friend bool operator==(const BootstrapFilesReply&, const BootstrapFilesReply&) = default;
};

// A part of a reply that is longer than a frame: type and payload of the reply, cut, in order. Parts of other replies and
// whole ones may come between.
struct ReplyPart {
  uint64_t request_id = 0;
  bool last = false;
  ByteView bytes;
};

// --- codec

// The whole frame. Encoding a message that breaks a limit above is a bug (CHECK); but a reply may be longer than a frame:
// frames_of_reply brings it into shape.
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

// What goes over the wire for an encoded reply: itself, or its parts one behind the other. Errors: kInvalid: too long for
// this client, or for any.
Result<Bytes> frames_of_reply(Bytes reply, uint64_t request_id, uint16_t client_version, size_t frame_max = kMaxFrameLength);

struct FrameHeader {
  uint8_t type = 0;           // a PageMessageType, or one that we do not know
  uint32_t payload_size = 0;  // bytes to read behind the header
};
// Errors: kCorrupt: a length of 0 or above kMaxFrameLength.
Result<FrameHeader> decode_frame_header(std::span<const std::byte, kFrameHeaderSize> bytes);

// What a server reads, and what a client reads. Errors: kCorrupt: malformed, of the other side, or unknown;
// kTooNew: a Hello of a later protocol version.
using ClientMessage =
    std::variant<Hello, ClusterName, RelInfoRequest, ListRelsRequest, GetPagesRequest, ListSlruRequest, BootstrapRequest,
                 BootstrapFilesRequest, ProgressRequest>;
using ServerMessage =
    std::variant<HelloAck, ErrorReply, RelInfoReply, ListRelsReply, GetPagesReply, ListSlruReply, BootstrapReply,
                                   BootstrapFilesReply, ReplyPart, ProgressReply>;
Result<ClientMessage> decode_client_message(uint8_t type, ByteView payload);
Result<ServerMessage> decode_server_message(uint8_t type, ByteView payload);

// The id that a server message answers; 0 for HelloAck.
uint64_t request_id_of(const ServerMessage& message);

// Puts parts together. Of one connection: its loss loses what is incomplete. Threads: one.
class ReplyAssembler {
 public:
  // The message itself, the whole one when `message` was its last part, or nothing: more is to come. Views in it last until
  // the next call. Errors: kCorrupt.
  Result<std::optional<ServerMessage>> add(ServerMessage message);

 private:
  std::map<uint64_t, Bytes> open_;
  size_t held_ = 0;
  Bytes whole_;
};

}  // namespace helium::wire
