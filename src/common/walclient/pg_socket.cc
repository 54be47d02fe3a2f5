#include "common/walclient/pg_socket.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <map>

#include "common/auth/transport.h"
#include "common/base/cluster_identity.h"

namespace helium::walclient {
namespace {

using Clock = std::chrono::steady_clock;

constexpr size_t kMinFreeSpace = 16 * 1024;  // Minimum free buffer space for one recv().

Timeout remaining(Clock::time_point deadline) {
  const auto left = std::chrono::duration_cast<Timeout>(deadline - Clock::now());
  return std::max(left, Timeout(0));
}

}  // namespace

PgSocket::PgSocket(auth::Channel channel, uint32_t payload_max)
    : channel_(std::move(channel)), payload_max_(payload_max) {}

Result<bool> PgSocket::fill(size_t need, std::optional<Timeout> timeout) {
  if (begin_ == end_) begin_ = end_ = 0;
  if (buffer_.size() - begin_ < need || buffer_.size() - end_ < kMinFreeSpace) {
    std::copy(buffer_.begin() + begin_, buffer_.begin() + end_, buffer_.begin());
    end_ -= begin_;
    begin_ = 0;
    // Leave space after a long message for the beginning of the next.
    if (buffer_.size() < need + kMinFreeSpace) buffer_.resize(std::max<size_t>(2 * need, 4 * kMinFreeSpace));
  }
  const MutableByteView free_space(buffer_.data() + end_, buffer_.size() - end_);
  Result<size_t> n =
      timeout == Timeout(0) ? channel_.recv_nonblocking(free_space) : channel_.recv_some(free_space, timeout);
  if (!n) {
    if (n.error().code == ErrorCode::kTimeout) return false;
    return fail(std::move(n).error());
  }
  end_ += *n;
  return *n > 0;
}

Result<std::optional<PgSocket::Message>> PgSocket::receive(std::optional<Timeout> timeout) {
  const auto deadline = Clock::now() + timeout.value_or(Timeout(0));
  while (true) {
    size_t need = wire::kMessageHeaderSize;
    if (end_ - begin_ >= wire::kMessageHeaderSize) {
      const ByteView buffered(buffer_.data() + begin_, end_ - begin_);
      HELIUM_ASSIGN(const wire::MessageHeader header, wire::parse_message_header(buffered, payload_max_));
      need += header.payload_size;
      if (buffered.size() >= need) {
        begin_ += need;
        return Message{header.type, buffered.subspan(wire::kMessageHeaderSize, header.payload_size)};
      }
    }
    HELIUM_ASSIGN(const bool more, fill(need, timeout ? std::optional(remaining(deadline)) : std::nullopt));
    if (!more) return std::optional<Message>();
  }
}

Result<ByteView> PgSocket::receive_startup(Timeout timeout) {
  const auto deadline = Clock::now() + timeout;
  while (true) {
    size_t need = 4;
    if (end_ - begin_ >= 4) {
      const auto* p = reinterpret_cast<const uint8_t*>(buffer_.data() + begin_);
      const uint32_t length = uint32_t{p[0]} << 24 | uint32_t{p[1]} << 16 | uint32_t{p[2]} << 8 | p[3];
      if (length < 8 || length > wire::kMaxStartupPacket) {
        return fail(ErrorCode::kCorrupt, fmt::format("invalid length of startup packet: {} bytes", length));
      }
      if (end_ - begin_ >= length) {
        const ByteView body(buffer_.data() + begin_ + 4, length - 4);
        begin_ += length;
        return body;
      }
      need = length;
    }
    HELIUM_ASSIGN(const bool more, fill(need, remaining(deadline)));
    if (!more) return fail(ErrorCode::kTimeout, "timed out waiting for the startup packet");
  }
}

Status PgSocket::send(ByteView whole_messages) { return channel_.send_all(whole_messages); }

Status PgSocket::send_message(char type, std::initializer_list<ByteView> payload) {
  size_t size = 0;
  for (const ByteView part : payload) size += part.size();
  const auto header = wire::encode_message_header(type, size);
  CHECK(payload.size() <= 2);
  const ByteView* parts = payload.begin();
  return channel_.send_all(
      {header, payload.size() > 0 ? parts[0] : ByteView(), payload.size() > 1 ? parts[1] : ByteView()});
}

Result<Bytes> PgSocket::send_copy_data_now(ByteView head, ByteView tail) {
  const auto header = wire::encode_message_header('d', head.size() + tail.size());
  HELIUM_ASSIGN(size_t sent, channel_.send_nonblocking({header, head, tail}));
  Bytes unsent;
  for (const ByteView part : {ByteView(header), head, tail}) {
    const size_t done = std::min(sent, part.size());
    unsent.insert(unsent.end(), part.begin() + static_cast<ptrdiff_t>(done), part.end());
    sent -= done;
  }
  return unsent;
}

void PgSocket::shutdown_receive() { ::shutdown(fd().get(), SHUT_RD); }

void PgSocket::close_gracefully() {
  ::shutdown(fd().get(), SHUT_WR);
  const auto deadline = Clock::now() + std::chrono::seconds(1);
  std::byte discarded[4096];
  while (Clock::now() < deadline && recv_some(fd(), discarded, remaining(deadline))) {
  }
}

Error to_error(ByteView payload) {
  const Result<wire::ErrorFields> fields = wire::parse_error_response(payload);
  if (!fields) return fields.error();
  ErrorCode code = ErrorCode::kInvalid;
  if (fields->sqlstate == "42704") code = ErrorCode::kNotFound;
  if (fields->sqlstate == "58P01") code = ErrorCode::kLsnTooOld;
  if (fields->sqlstate == "57P01") code = ErrorCode::kClosed;
  if (fields->sqlstate == "28P01" || fields->sqlstate == "42501") code = ErrorCode::kUnavailable;
  if (fields->sqlstate == "XX001") code = ErrorCode::kCorrupt;
  return Error{.code = code, .message = fields->message, .hint = fields->hint};
}

Result<PgSocket> connect_wal_service(const HostPort& address, const TenantTimelineId& timeline, Timeout timeout,
                                     std::string_view application_name, std::string_view token) {
  const auto deadline = Clock::now() + timeout;
  auth::ClientToken pass = auth::own_client_token();
  if (!token.empty()) pass.token = token;
  HELIUM_ASSIGN(auth::Channel channel, auth::connect_to_daemon(address, pass, timeout));
  PgSocket socket(std::move(channel));
  std::map<std::string, std::string> parameters{
      {"user", "cloud_admin"},
      {"replication", "true"},
      {"application_name", std::string(application_name)},
      {"options",
       fmt::format("-c tenant_id={} -c timeline_id={}", to_string(timeline.tenant), to_string(timeline.timeline))}};
  if (const ClusterIdentity& cluster = own_cluster(); cluster.is_known()) {
    parameters[kClusterIdName] = cluster.id;
    parameters[kClusterDirName] = encode_dir(cluster.dir);
  }
  HELIUM_TRY(socket.send(wire::encode_startup_packet(parameters)));
  while (true) {
    HELIUM_ASSIGN(const std::optional<PgSocket::Message> message, socket.receive(remaining(deadline)));
    if (!message)
      return fail(ErrorCode::kTimeout,
                  fmt::format("connect to {}: timed out waiting for a response", to_string(address)));
    if (message->type == 'E') return fail(to_error(message->payload));
    if (message->type == 'Z') return socket;
    const bool requests_password = message->type == 'R' && ByteReader(message->payload).u32() != 0;
    if (requests_password) HELIUM_TRY(socket.send(wire::MessageWriter().begin('p').text(pass.token).end().view()));
  }
}

Status start_copy(PgSocket& socket, const std::string& command, Timeout timeout) {
  const auto deadline = Clock::now() + timeout;
  wire::MessageWriter query;
  query.begin('Q').text(command).end();
  HELIUM_TRY(socket.send(query.view()));
  while (true) {
    HELIUM_ASSIGN(const std::optional<PgSocket::Message> message, socket.receive(remaining(deadline)));
    if (!message) return fail(ErrorCode::kTimeout, fmt::format("{}: timed out waiting for a response", command));
    if (message->type == 'E') return fail(to_error(message->payload));
    if (message->type == 'W' || message->type == 'H') return {};
  }
}

Status read_wal(const HostPort& address, const TenantTimelineId& timeline, uint64_t term, Lsn start, Lsn end,
                Timeout timeout, const std::function<Status(Lsn start, ByteView bytes)>& consume,
                std::string_view token) {
  HELIUM_ASSIGN(PgSocket socket, connect_wal_service(address, timeline, timeout, "catch_up", token));
  HELIUM_TRY(start_copy(socket, fmt::format("READ_WAL {} {} {}", term, to_string(start), to_string(end)), timeout));
  Lsn next = start;
  while (next < end) {
    HELIUM_ASSIGN(const std::optional<PgSocket::Message> message, socket.receive(timeout));
    if (!message)
      return fail(ErrorCode::kTimeout, fmt::format("read WAL from {}: timed out waiting for data", to_string(address)));
    if (message->type == 'E') return fail(to_error(message->payload));
    if (message->type != 'd')
      return fail(ErrorCode::kClosed, "the safekeeper ended the stream before it had sent all requested WAL");
    HELIUM_ASSIGN(const wire::FeedMessage parsed, wire::parse_feed_message(message->payload));
    const auto* data = std::get_if<wire::WalData>(&parsed);
    if (data == nullptr || data->start != next || data->bytes.size() > end - next) {
      return fail(ErrorCode::kCorrupt,
                  fmt::format("read WAL from {}: received data outside the requested range", to_string(address)));
    }
    HELIUM_TRY(consume(next, data->bytes));
    next = next + data->bytes.size();
  }
  return {};
}

}  // namespace helium::walclient
