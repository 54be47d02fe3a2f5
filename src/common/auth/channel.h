// Channel is one connection between two of the cluster's processes. It is a plain blocking socket, until start_tls()
// makes it encrypt everything that follows. transport.h decides which of the two a connection needs.
//
// The functions have the errors and timeouts of those in common/io/net.h. A TLS error is kClosed, because the
// connection cannot be used again. One thread may receive while another sends. An SSL object does not allow that, so
// the channel encrypts and decrypts in memory under a mutex, and makes its system calls outside of it.
//
// A caller may poll fd(), with two rules. After a receive that filled the caller's buffer, more bytes may be available
// although the socket is not readable. After the socket has become readable, a receive may still find nothing.

#pragma once

#include <memory>
#include <optional>

#include "common/auth/node_tls.h"
#include "common/io/net.h"

namespace helium::auth {

class Channel {
 public:
  explicit Channel(Fd socket);
  Channel(Channel&&) noexcept;
  Channel& operator=(Channel&&) noexcept;
  ~Channel();

  enum class Side { kClient, kServer };
  // Runs the TLS handshake, and sets peer(). It does not check whether the peer's key is trusted. No other thread may
  // send or receive during the call.
  Status start_tls(const NodeTls& context, Side side, Timeout timeout);
  // Keeps `object` until just before the socket is closed.
  void keep(std::shared_ptr<void> object) { retained_ = std::move(object); }

  const Fd& fd() const { return socket_; }
  bool is_encrypted() const { return tls_ != nullptr; }
  const Peer& peer() const { return peer_; }
  // Gives up the socket of a channel that is not encrypted.
  Fd release_socket();

  Status send_all(std::initializer_list<ByteView> parts);
  Status send_all(ByteView bytes) { return send_all({bytes}); }
  // Sends what the socket accepts without blocking, and returns the number of bytes. The next send must begin with the
  // remaining bytes. If it returns their total, nothing is left in the channel.
  Result<size_t> send_nonblocking(std::initializer_list<ByteView> parts);

  // Receives at least one byte. Without a timeout, it waits for as long as the socket's receive timeout allows. A zero
  // timeout does not wait.
  Result<size_t> recv_some(MutableByteView bytes, std::optional<Timeout> timeout = {});
  // Receives the available bytes without waiting, and returns their number, which may be zero.
  Result<size_t> recv_nonblocking(MutableByteView bytes);
  Status recv_exact(MutableByteView bytes);

 private:
  struct Tls;

  Fd socket_;
  std::unique_ptr<Tls> tls_;
  Peer peer_;
  std::shared_ptr<void> retained_;
};

// Copies bytes in both directions until both have ended or one has failed. The end of one direction is passed on. Shut
// down either socket to make it return.
void forward_bytes(Channel& first, Channel& second);

}  // namespace helium::auth
