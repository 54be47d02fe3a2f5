// PgSocket sends and receives PostgreSQL protocol messages over one TCP connection, with a receive buffer.
//
// It owns the socket. One thread may receive while another sends. A payload view is valid until the next receive.
// Errors are those of common/io/net.h, and kCorrupt for a protocol violation.

#pragma once

#include <functional>
#include <initializer_list>
#include <map>
#include <optional>
#include <string>

#include "common/auth/channel.h"
#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/io/net.h"
#include "common/wire/pgwire.h"

namespace helium::walclient {

class PgSocket {
 public:
  // `payload_max` limits the payload of a received message, in bytes.
  explicit PgSocket(auth::Channel channel, uint32_t payload_max = 8 * 1024 * 1024);
  explicit PgSocket(Fd socket, uint32_t payload_max = 8 * 1024 * 1024)
      : PgSocket(auth::Channel(std::move(socket)), payload_max) {}
  void set_payload_max(uint32_t payload_max) { payload_max_ = payload_max; }

  struct Message {
    char type = 0;
    ByteView payload;
  };
  // Returns the next message, or nullopt if none is complete within `timeout`. A zero timeout does not wait.
  Result<std::optional<Message>> receive(std::optional<Timeout> timeout);
  // Returns true if the last read emptied the socket and all of its messages were consumed, so that an immediate
  // receive() would probably find nothing.
  bool was_drained() const { return begin_ == end_ && end_ < buffer_.size(); }
  // Returns the body of the next startup packet, which has no type byte.
  Result<ByteView> receive_startup(Timeout timeout);

  Status send(ByteView whole_messages);
  // Sends one message whose payload consists of up to two parts, without copying them.
  Status send_message(char type, std::initializer_list<ByteView> payload);
  Status send_copy_data(std::initializer_list<ByteView> payload) { return send_message('d', payload); }
  // Like send_copy_data(), but does not block. Returns the bytes that did not fit into the socket, which the caller
  // must send() before anything else.
  Result<Bytes> send_copy_data_now(ByteView head, ByteView tail);

  auth::Channel& channel() { return channel_; }
  // The socket, for polling and for its options. Its bytes may be encrypted.
  const Fd& fd() const { return channel_.fd(); }
  void shutdown() { shutdown_socket(fd()); }
  // Makes the receiver see the end of the stream; sending still works.
  void shutdown_receive();
  // Shuts down sending and reads for up to a second until the peer closes, so that the peer receives the last message.
  void close_gracefully();

 private:
  // Reads more bytes of a message whose size is `need`. Returns false on timeout.
  Result<bool> fill(size_t need, std::optional<Timeout> timeout);

  auth::Channel channel_;
  uint32_t payload_max_;
  Bytes buffer_;  // The unconsumed bytes are [begin_, end_).
  size_t begin_ = 0;
  size_t end_ = 0;
};

// Connects to a safekeeper for the given timeline. Returns when the connection is ready for a query. If `token` is not
// empty, it is presented instead of this process's own token.
Result<PgSocket> connect_wal_service(const HostPort& address, const TenantTimelineId& timeline, Timeout timeout,
                                     std::string_view application_name, std::string_view token = {});

// Sends a command and waits for CopyBothResponse or CopyOutResponse. A server error keeps its message, and to_error()
// maps its SQLSTATE: for example, 42704 to kNotFound, 58P01 to kLsnTooOld, and unknown codes to kInvalid.
Status start_copy(PgSocket& socket, const std::string& command, Timeout timeout);

// Converts an ErrorResponse to an Error.
Error to_error(ByteView error_response_payload);

// Fetches WAL [start, end) with READ_WAL and passes it to `consume` in order, in chunks. The safekeeper sends it only
// while `term` is its promised term or the term of its last WAL. Errors are those of connect_wal_service(),
// start_copy() and `consume`.
Status read_wal(const HostPort& address, const TenantTimelineId& timeline, uint64_t term, Lsn start, Lsn end,
                Timeout timeout, const std::function<Status(Lsn start, ByteView bytes)>& consume,
                std::string_view token = {});

}  // namespace helium::walclient
