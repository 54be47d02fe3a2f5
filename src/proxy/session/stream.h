// Stream is an asynchronous connection, with or without TLS and WebSocket framing. OpenSSL works directly on the
// descriptor and Asio only reports readiness, so an idle stream needs no buffer. Nothing is read ahead before TLS
// starts, so any bytes that a man in the middle appends to an SSLRequest make the handshake fail.
//
// Errors: close_silently() if the connection has ended for any reason, and kProtocolViolation if a message exceeds the
// size limit. Use it only on its worker's thread, with at most one reader and one writer at a time.

#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/io/fd.h"
#include "proxy/async.h"
#include "proxy/session/refusal.h"
#include "proxy/session/tls.h"
// Include this Boost header after async.h, which includes the <utility> header that Boost needs.
#include <boost/asio/posix/stream_descriptor.hpp>

struct ssl_st;

namespace helium::proxy {

struct Message {
  char type = 0;
  std::string payload;
};

// Returns the big-endian number at `offset`, or UINT32_MAX if `bytes` is too short.
uint32_t read_u32_at(std::string_view bytes, size_t offset);

class Stream {
 public:
  Stream(asio::io_context& io, Fd socket);  // the socket must be non-blocking
  ~Stream();

  int descriptor() { return socket_.native_handle(); }
  // Ends the stream at `deadline`, replacing any earlier deadline. With kReading, a response can still be written.
  enum class Ends { kBothDirections, kReading };
  void set_deadline(Clock::time_point deadline, Ends ends = Ends::kBothDirections);
  void shut_down();  // shuts the connection down; pending reads and writes return
  // Calls `callback` when the connection is closed in both directions, even if there is unread data.
  void on_disconnect(std::function<void()> callback);
  // Returns true if the peer has closed the connection or its sending direction, even if there is unread data.
  // Unlike the other methods, any thread may call it.
  bool has_peer_closed();

  // Hands the stream to the worker that runs `io`. No read, write or deadline may be pending.
  void move_to(asio::io_context& io);

  Task<char> peek();  // waits for the next byte on the socket and leaves it there; returns 0 at the end of the stream
  Task<ClientResult<void>> accept_tls(std::shared_ptr<const Tls> tls);
  bool has_tls() const { return ssl_ != nullptr; }
  const Bytes& channel_binding() const { return tls_->binding; }  // requires TLS
  std::string_view alpn() const;  // the negotiated protocol, or an empty string; requires TLS
  std::string server_name() const;
  // From now on, the stream reads and writes the payload of WebSocket frames.
  void begin_websocket();
  bool is_websocket() const { return websocket_ != nullptr; }

  // Waits for data and returns it in a thread-local buffer, which is valid until the caller suspends or reads again.
  // Returns an empty view at the end of the stream.
  Task<std::string_view> read_some();
  void unread(std::string_view bytes) { unread_.insert(0, bytes); }  // the next read returns these bytes first
  Task<ClientResult<std::string>> read_exactly(size_t size);
  Task<ClientResult<std::string>> read_packet(size_t bytes_max);  // returns the packet without its length word
  Task<ClientResult<Message>> read_message(size_t bytes_max);
  // Writes all of `bytes`, copying the part that cannot be sent immediately. Returns false if the stream has ended.
  Task<bool> write(std::string_view bytes);

 private:
  using Readiness = asio::posix::descriptor_base::wait_type;
  struct Progress {
    size_t bytes = 0;
    // The socket event to wait for before retrying. If it is unset and `bytes` is 0, the stream has ended.
    std::optional<Readiness> waits_for;
  };
  Progress progress_of(ssize_t result, Readiness direction) const;
  Progress try_read(char* to, size_t size);
  Progress try_write(std::string_view bytes);
  Task<bool> write_raw(std::string_view bytes);
  Task<bool> write_frame(std::string frame);
  Task<bool> write_pong();

  struct WebSocket;

  asio::posix::stream_descriptor socket_;
  std::unique_ptr<WebSocket> websocket_;
  std::string unread_;
  std::shared_ptr<asio::steady_timer> deadline_;
  std::shared_ptr<const Tls> tls_;
  ssl_st* ssl_ = nullptr;
  uint8_t key_updates_ = 0;  // TLS KeyUpdate messages received since read_some() last returned
};

}  // namespace helium::proxy
