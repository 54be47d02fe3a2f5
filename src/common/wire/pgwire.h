// The subset of PostgreSQL's frontend/backend protocol 3.0 that safekeepers use: startup, simple queries and COPY.
//
// Integers are big-endian, and strings end with a zero byte. The parsers are pure, treat their input as untrusted, and
// can be called from any thread. They return kCorrupt for bytes that violate the protocol, and kInvalid for an invalid
// command or option.
// Source: PostgreSQL 15 documentation, chapters "Frontend/Backend Protocol" and "Streaming Replication Protocol".
//
//   startup packet     i32 length (itself included), i32 code, then for code 3.0: name\0 value\0 … \0
//   any other message  u8 type, i32 length (itself included, type not), payload

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/term_history.h"

namespace helium::wire {

inline constexpr uint32_t kMaxStartupPacket = 10000;  // PostgreSQL's own bound
inline constexpr size_t kMessageHeaderSize = 5;

// -- startup ------------------------------------------------------------------------------------------------------
enum class StartupKind { kStartup, kSslRequest, kGssEncRequest, kCancelRequest };
struct StartupPacket {
  StartupKind kind = StartupKind::kStartup;
  std::map<std::string, std::string> parameters;  // user, database, options, replication, …
};
// `body` is the packet without its length word.
Result<StartupPacket> parse_startup_packet(ByteView body);
Bytes encode_startup_packet(const std::map<std::string, std::string>& parameters);

// Parses the settings in an `options` parameter: "-c name=value", "-cname=value" or "--name=value". A backslash escapes
// a space. Other words are ignored. If a name is repeated, the last value wins.
std::map<std::string, std::string> parse_options(std::string_view options);

// -- messages -----------------------------------------------------------------------------------------------------
struct MessageHeader {
  char type = 0;
  uint32_t payload_size = 0;
};
// Returns kCorrupt if the length is below 4 or the payload exceeds `payload_max`.
Result<MessageHeader> parse_message_header(ByteView header, uint32_t payload_max);
std::array<std::byte, kMessageHeaderSize> encode_message_header(char type, size_t payload_size);

// Builds a sequence of messages in one buffer.
class MessageWriter {
 public:
  MessageWriter& begin(char type);
  MessageWriter& u8(uint8_t v);
  MessageWriter& u16(uint16_t v);
  MessageWriter& u32(uint32_t v);
  MessageWriter& u64(uint64_t v);
  MessageWriter& text(std::string_view v);  // with the zero byte
  MessageWriter& raw(ByteView bytes);
  MessageWriter& end();

  // The following functions each append a complete message.
  MessageWriter& authentication_ok();
  MessageWriter& parameter_status(std::string_view name, std::string_view value);
  MessageWriter& ready_for_query();
  MessageWriter& command_complete(std::string_view tag);
  // `severity` is ERROR or FATAL, and `sqlstate` has five characters. An empty `hint` is omitted.
  MessageWriter& error_response(std::string_view severity, std::string_view sqlstate, std::string_view message,
                                std::string_view hint = {});
  struct Column {
    std::string_view name;
    uint32_t type_oid;  // 25 text, 23 int4, 20 int8
  };
  MessageWriter& row_description(std::initializer_list<Column> columns);
  MessageWriter& data_row(std::initializer_list<std::optional<std::string>> values);
  MessageWriter& copy_both_response();  // binary, no columns
  MessageWriter& copy_out_response();

  ByteView view() const { return buffer_; }
  Bytes take() { return std::move(buffer_); }

 private:
  Bytes buffer_;
  size_t message_start_ = 0;
};

// The fields of an ErrorResponse, for building messages such as "message (SQLSTATE 08P01)".
struct ErrorFields {
  std::string severity, sqlstate, message, detail, hint;
};
Result<ErrorFields> parse_error_response(ByteView payload);
// Returns the columns of a DataRow. NULL is returned as an empty string.
Result<std::vector<std::string>> parse_data_row(ByteView payload);

// -- commands of the WAL service ----------------------------------------------------------------------------------
struct IdentifySystem {};
struct Show {
  std::string name;
};
struct TimelineHistoryCommand {
  uint32_t pg_timeline = 0;
};
struct StartReplication {
  std::string slot;  // empty if none
  Lsn start;
  uint32_t pg_timeline = 1;
};
struct CreateReplicationSlot {
  std::string slot;
  bool temporary = false;
  bool reserve_wal = false;
};
struct ReadReplicationSlot {
  std::string slot;
};
struct DropReplicationSlot {
  std::string slot;
};
struct BaseBackup {};
// Text that is not a replication command, most likely SQL.
struct NoCommand {
  std::string text;
};
struct StartWalPush {};
struct StartWalFeed {
  Lsn start;
};
struct ReadWal {
  uint64_t term = 0;
  Lsn start, end;
};
using WalCommand =
    std::variant<IdentifySystem, Show, TimelineHistoryCommand, StartReplication, CreateReplicationSlot,
                 ReadReplicationSlot, DropReplicationSlot, BaseBackup, NoCommand, StartWalPush, StartWalFeed, ReadWal>;
// Parses a replication command. Keywords are case-insensitive, and a trailing semicolon is allowed. Returns kInvalid
// with a description for a syntax error.
Result<WalCommand> parse_wal_command(std::string_view text);

// -- inside CopyData of a replication stream (all big-endian) -----------------------------------------------------
//   'w' XLogData       u64 start, u64 wal_end (here: commit_lsn), i64 time, WAL bytes
//   'k' keepalive      u64 wal_end (commit_lsn), i64 time, u8 reply_requested
//   'h' term history   u32 n, n x {u64 term, u64 lsn}      START_WAL_FEED only
//   'r' status update  u64 written, u64 flushed, u64 applied, i64 time, u8 reply_requested     from the client
// Times: microseconds since 2000-01-01.
inline constexpr size_t kWalDataHeaderSize = 1 + 8 + 8 + 8;
struct WalData {
  Lsn start;
  Lsn wal_end;
  ByteView bytes;
};
struct Keepalive {
  Lsn wal_end;
  bool reply_requested = false;
};
using FeedMessage = std::variant<WalData, Keepalive, TermHistory>;

std::array<std::byte, kWalDataHeaderSize> encode_wal_data_header(Lsn start, Lsn wal_end, int64_t pg_time);
Bytes encode_keepalive(const Keepalive& keepalive, int64_t pg_time);
Bytes encode_feed_history(const TermHistory& history);
Result<FeedMessage> parse_feed_message(ByteView payload);

struct StandbyStatus {
  Lsn written, flushed, applied;
  bool reply_requested = false;
  friend bool operator==(const StandbyStatus&, const StandbyStatus&) = default;
};
Bytes encode_standby_status(const StandbyStatus& status, int64_t pg_time);
// Parses a standby status update. Returns nullopt for hot standby feedback, which Helium ignores.
Result<std::optional<StandbyStatus>> parse_standby_message(ByteView payload);

// Returns the system time in microseconds since 2000-01-01.
int64_t pg_time_now();
// Converts such a time to Unix milliseconds.
inline int64_t pg_time_to_unix_millis(int64_t time) { return time / 1000 + 946'684'800'000; }

}  // namespace helium::wire
