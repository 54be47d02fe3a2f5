// Stream: a connection, plain or under TLS. OpenSSL works on the descriptor and Asio only says when, so that an idle stream has
// no buffer. Before TLS nothing is read ahead: what a man in the middle appends to an SSLRequest fails the handshake.
//
// Errors: hang_up() when it has ended, for whatever reason; kProtocolViolation for a length beyond the bound.
// Threads: its worker's; one reader and one writer at a time.

#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "io/fd.h"
#include "proxy/async.h"
#include "proxy/refusal.h"
#include "proxy/tls.h"
// Behind async.h.
#include <boost/asio/posix/stream_descriptor.hpp>

struct ssl_st;

namespace helium::proxy {

struct Message {
  char type = 0;
  std::string payload;
};

// The big-endian number at `offset`; all ones if there is none.
uint32_t number_at(std::string_view bytes, size_t offset);

class Stream {
 public:
  Stream(asio::io_context& io, Fd socket);  // a non-blocking one
  ~Stream();

  int descriptor() { return socket_.native_handle(); }
  void end_at(Clock::time_point deadline);  // in place of an earlier one
  void end();                               // who waits returns
  void on_hang_up(std::function<void()> act);  // when it has ended in both directions, whatever is still unread

  Task<bool> begins_with_tls();
  Task<Verdict<void>> accept_tls(const Tls& tls);
  bool has_tls() const { return ssl_ != nullptr; }
  bool has_alpn() const;
  std::string server_name() const;

  // What has come, in a buffer of the thread that is valid until the caller waits or reads again. Empty at the end.
  Task<std::string_view> read_some();
  Task<Verdict<std::string>> read_packet(size_t bytes_max);  // behind its length
  Task<Verdict<Message>> read_message(size_t bytes_max);
  // It copies what it cannot send at once. False at the end.
  Task<bool> write(std::string_view bytes);

 private:
  using Readiness = asio::posix::descriptor_base::wait_type;
  struct Progress {
    size_t bytes = 0;
    std::optional<Readiness> waits_for;  // neither: the end
  };
  Progress progress_of(ssize_t result, Readiness direction) const;
  Progress read_now(char* to, size_t size);
  Progress write_now(std::string_view bytes);
  Task<Verdict<std::string>> read_exactly(size_t size);

  asio::posix::stream_descriptor socket_;
  std::shared_ptr<asio::steady_timer> deadline_;
  ssl_st* ssl_ = nullptr;
  uint8_t key_updates_ = 0;  // since read_some() last returned
};

}  // namespace helium::proxy
