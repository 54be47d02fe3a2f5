#include "common/auth/channel.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>

#include "common/auth/forwarding.h"
#include "common/base/check.h"
#include "common/base/threads/mutex.h"

namespace helium::auth {
namespace {

using ChannelClock = std::chrono::steady_clock;

constexpr size_t kRecordBytes = 16 << 10;
constexpr size_t kBatchBytes = 128 << 10;  // The most bytes that are encrypted for one system call, or received by one.
// AES-GCM is safe for 2^24.5 records with one key (RFC 8446, section 5.5). OpenSSL 3.0 does not count them.
constexpr uint64_t kRecordsPerKey = 1 << 23;

std::unexpected<Error> tls_failed() {
  const char* const reason = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return fail(ErrorCode::kClosed, std::string("TLS error: ") + (reason ? reason : "the connection was closed"));
}

Timeout time_until(ChannelClock::time_point deadline) {
  return std::max(std::chrono::ceil<Timeout>(deadline - ChannelClock::now()), Timeout(0));
}

// Iterates over the bytes of several parts.
class PartsReader {
 public:
  explicit PartsReader(std::span<const ByteView> parts) : next_(parts.data()) {
    for (const ByteView part : parts) remaining_ += part.size();
  }
  size_t remaining() const { return remaining_; }
  // Returns the next `size` bytes. They are copied to `scratch` if they span parts.
  ByteView take(size_t size, Bytes& scratch) {
    remaining_ -= size;
    while (current_.empty()) current_ = *next_++;
    if (current_.size() >= size) return std::exchange(current_, current_.subspan(size)).first(size);
    for (scratch.clear(); scratch.size() < size;) {
      while (current_.empty()) current_ = *next_++;
      const size_t piece = std::min(current_.size(), size - scratch.size());
      scratch.insert(scratch.end(), current_.begin(), current_.begin() + static_cast<ptrdiff_t>(piece));
      current_ = current_.subspan(piece);
    }
    return scratch;
  }

 private:
  const ByteView* next_;
  ByteView current_;
  size_t remaining_ = 0;
};

}  // namespace

struct Channel::Tls {
  explicit Tls(const NodeTls& context) : ssl(SSL_new(context.get())) {
    CHECK(ssl != nullptr);
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  }
  ~Tls() { SSL_free(ssl); }

  // Moves the records that OpenSSL has produced to `unsent`, which must be empty.
  void take_records() REQUIRES(mutex) {
    const size_t size = BIO_ctrl_pending(SSL_get_wbio(ssl));
    if (output.size() < size) output.resize(size);
    size_t taken = 0;
    BIO_read_ex(SSL_get_wbio(ssl), output.data(), size, &taken);
    unsent = ByteView(output).first(taken);
  }

  // Encrypts the next batch of `parts` into `unsent`, and returns the number of bytes that it has taken.
  Result<size_t> encrypt(PartsReader& parts) {
    const MutexLock lock(mutex);
    const size_t total = std::min(parts.remaining(), kBatchBytes);
    for (size_t done = 0, written = 0; done < total; done += written) {
      if (++records % kRecordsPerKey == 0) SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
      const ByteView record = parts.take(std::min(total - done, kRecordBytes), scratch);
      if (!SSL_write_ex(ssl, record.data(), record.size(), &written)) return tls_failed();
    }
    take_records();
    return total;
  }

  // Passes `received` to OpenSSL, and fills `bytes` from all complete records. Returns the number of bytes, which may
  // be zero.
  Result<size_t> decrypt(ByteView received, MutableByteView bytes) {
    const MutexLock lock(mutex);
    size_t done = 0, size = 0;
    if (!received.empty()) CHECK(BIO_write_ex(SSL_get_rbio(ssl), received.data(), received.size(), &size) == 1);
    ERR_clear_error();
    while (done < bytes.size() && SSL_read_ex(ssl, bytes.data() + done, bytes.size() - done, &size)) done += size;
    may_have_input = done == bytes.size();
    if (may_have_input) return done;
    const int reason = SSL_get_error(ssl, 0);
    if (reason == SSL_ERROR_WANT_READ) return done;
    if (reason != SSL_ERROR_ZERO_RETURN) return tls_failed();
    may_have_input = true;  // The next call reports the end.
    if (done == 0) return fail(ErrorCode::kClosed, "");
    return done;
  }

  Mutex mutex;
  SSL* const ssl PT_GUARDED_BY(mutex);
  uint64_t records GUARDED_BY(mutex) = 0;

  // The sending thread owns these members.
  Bytes scratch, output;
  ByteView unsent;  // The part of `output` that the socket has not accepted yet.
  // True if the caller's next byte is already encrypted. While `unsent` is not empty, send_nonblocking() reports the
  // last byte of the batch as not sent, so that the caller calls again when the socket is writable.
  bool holds_one_byte = false;

  // The receiving thread owns these members.
  Bytes input = Bytes(kBatchBytes);
  bool may_have_input = true;  // False if OpenSSL is known to have no complete record.
};

Channel::Channel(Fd socket) : socket_(std::move(socket)) {}
Channel::Channel(Channel&&) noexcept = default;
Channel::~Channel() = default;

Channel& Channel::operator=(Channel&& other) noexcept {
  retained_ = std::move(other.retained_);  // The old object is released before the old socket is closed.
  peer_ = other.peer_;
  tls_ = std::move(other.tls_);
  socket_ = std::move(other.socket_);
  return *this;
}

Fd Channel::release_socket() {
  CHECK(!tls_ && !retained_);
  return std::move(socket_);
}

Status Channel::start_tls(const NodeTls& context, Side side, Timeout timeout) {
  const ChannelClock::time_point deadline = ChannelClock::now() + timeout;
  auto tls = std::make_unique<Tls>(context);
  tls->mutex.assume_held();  // No other thread knows the object yet.
  side == Side::kClient ? SSL_set_connect_state(tls->ssl) : SSL_set_accept_state(tls->ssl);
  while (true) {
    ERR_clear_error();
    const int result = SSL_do_handshake(tls->ssl);
    const bool has_failed = result != 1 && SSL_get_error(tls->ssl, result) != SSL_ERROR_WANT_READ;
    tls->take_records();
    const Status sent = helium::send_all(socket_, std::exchange(tls->unsent, {}));
    if (has_failed) return tls_failed();
    HELIUM_TRY(sent);
    if (result == 1) break;
    HELIUM_ASSIGN(size_t size, helium::recv_some(socket_, tls->input, time_until(deadline)));
    CHECK(BIO_write_ex(SSL_get_rbio(tls->ssl), tls->input.data(), size, &size) == 1);
  }
  peer_ = {.is_remote = true, .key = peer_key_of(tls->ssl)};
  tls_ = std::move(tls);
  return {};
}

Status Channel::send_all(std::initializer_list<ByteView> parts) {
  if (!tls_) return helium::send_all(socket_, parts);
  PartsReader reader(parts);
  if (reader.remaining() > 0 && std::exchange(tls_->holds_one_byte, false)) reader.take(1, tls_->scratch);
  while (true) {
    HELIUM_TRY(helium::send_all(socket_, std::exchange(tls_->unsent, {})));
    if (reader.remaining() == 0) return {};
    HELIUM_TRY(tls_->encrypt(reader));
  }
}

Result<size_t> Channel::send_nonblocking(std::initializer_list<ByteView> parts) {
  if (!tls_) return helium::send_nonblocking(socket_, parts);
  PartsReader reader(parts);
  size_t taken = 0;
  if (reader.remaining() == 0) return taken;
  if (std::exchange(tls_->holds_one_byte, false)) taken = reader.take(1, tls_->scratch).size();
  while (true) {
    if (!tls_->unsent.empty()) {
      HELIUM_ASSIGN(const size_t sent, helium::send_nonblocking(socket_, {tls_->unsent}));
      tls_->unsent = tls_->unsent.subspan(sent);
    }
    tls_->holds_one_byte = !tls_->unsent.empty();
    if (tls_->holds_one_byte) return taken - 1;
    if (reader.remaining() == 0) return taken;
    HELIUM_ASSIGN(const size_t encrypted, tls_->encrypt(reader));
    taken += encrypted;
  }
}

Result<size_t> Channel::recv_nonblocking(MutableByteView bytes) {
  if (!tls_) return helium::recv_nonblocking(socket_, bytes);
  size_t done = 0;
  if (tls_->may_have_input) {
    HELIUM_ASSIGN(done, tls_->decrypt({}, bytes));
    if (done > 0) return done;
  }
  HELIUM_ASSIGN(const size_t size, helium::recv_nonblocking(socket_, tls_->input));
  return size == 0 ? done : tls_->decrypt(ByteView(tls_->input).first(size), bytes);
}

Result<size_t> Channel::recv_some(MutableByteView bytes, std::optional<Timeout> timeout) {
  if (!tls_) return helium::recv_some(socket_, bytes, timeout);
  CHECK(!bytes.empty());
  const ChannelClock::time_point deadline = timeout ? ChannelClock::now() + *timeout : ChannelClock::time_point();
  for (size_t size = 0;;) {
    if (size > 0 || tls_->may_have_input) {
      HELIUM_ASSIGN(const size_t done, tls_->decrypt(ByteView(tls_->input).first(size), bytes));
      if (done > 0) return done;
    }
    HELIUM_ASSIGN(size, helium::recv_some(socket_, tls_->input, timeout ? time_until(deadline) : timeout));
  }
}

Status Channel::recv_exact(MutableByteView bytes) {
  if (!tls_) return helium::recv_exact(socket_, bytes);
  for (size_t done = 0; done < bytes.size();) {
    const Result<size_t> size = recv_some(bytes.subspan(done));
    if (!size && done > 0 && size.error().code == ErrorCode::kClosed)
      return fail(ErrorCode::kClosed, "connection closed in the middle of a message");
    if (!size) return fail(size.error());
    done += *size;
  }
  return {};
}

namespace {

// One direction of forward_bytes().
struct Forwarding {
  Channel& from;
  Channel& to;
  const std::function<bool()>& may_send;
  Bytes buffer = Bytes(64 << 10);
  ByteView unsent{};
  bool has_ended = false;
  bool may_receive = true;  // True if a receive may find bytes.

  // Makes one step, without blocking. Returns an error if the receiver is gone.
  Status step() {
    if (unsent.empty() && may_receive && !has_ended) {
      const Result<size_t> size = from.recv_nonblocking(buffer);
      has_ended = !size;
      if (has_ended) ::shutdown(to.fd().get(), SHUT_WR);
      unsent = ByteView(buffer).first(size.value_or(0));
      may_receive = unsent.size() == buffer.size();
    }
    if (unsent.empty()) return {};
    if (!may_send()) return fail(ErrorCode::kClosed, "");
    HELIUM_ASSIGN(const size_t sent, to.send_nonblocking({unsent}));
    unsent = unsent.subspan(sent);
    return {};
  }
  bool wants_input() const { return unsent.empty() && !has_ended; }
};

}  // namespace

void forward_bytes(Channel& first, Channel& second) {
  forward_bytes_while(first, second, [] { return true; });
}

void forward_bytes_while(Channel& first, Channel& second, const std::function<bool()>& may_send) {
  std::array<Forwarding, 2> directions{{{first, second, may_send}, {second, first, may_send}}};
  std::array<bool, 2> has_hung_up{};
  while (directions[0].step() && directions[1].step()) {
    std::array<pollfd, 2> sockets{};
    bool is_ready = false;
    for (const size_t i : {0u, 1u}) {
      const Forwarding &out = directions[i], &in = directions[1 - i];
      // A socket that has hung up accepts no more bytes. Return once those that it has received were passed on.
      if (out.has_ended && (in.has_ended || has_hung_up[i])) return;
      const auto events = static_cast<short>((out.wants_input() ? POLLIN : 0) | (in.unsent.empty() ? 0 : POLLOUT));
      sockets[i] = {events == 0 && has_hung_up[i] ? -1 : out.from.fd().get(), events, 0};
      is_ready |= out.wants_input() && out.may_receive;
    }
    ::poll(sockets.data(), sockets.size(), is_ready ? 0 : -1);
    for (const size_t i : {0u, 1u}) {
      directions[i].may_receive |= (sockets[i].revents & ~POLLOUT) != 0;
      has_hung_up[i] |= (sockets[i].revents & (POLLHUP | POLLERR)) != 0;
    }
  }
}

}  // namespace helium::auth
