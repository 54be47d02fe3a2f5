#include "proxy/session/stream.h"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

#include <bit>
#include <boost/asio/post.hpp>

#include "proxy/web/websocket.h"

namespace helium::proxy {
namespace {

// Limits consecutive TLS 1.3 KeyUpdate messages, because OpenSSL processes them without returning for as long as they
// arrive.
constexpr uint8_t kMaxConsecutiveKeyUpdates = 16;

void count_key_update(int is_sent, int, int kind, const void* message, size_t size, SSL* ssl, void* count) {
  if (is_sent || kind != SSL3_RT_HANDSHAKE || size == 0 || *static_cast<const uint8_t*>(message) != SSL3_MT_KEY_UPDATE)
    return;
  if (++*static_cast<uint8_t*>(count) > kMaxConsecutiveKeyUpdates) SSL_set_shutdown(ssl, SSL_RECEIVED_SHUTDOWN);
}

// Clears both ephemeral keys of the key exchange. OpenSSL would otherwise keep them for the whole connection, although
// they take up to 5 kB and include a secret that is no longer needed.
void clear_ephemeral_keys(SSL* ssl) {
  EVP_PKEY *local_key = nullptr, *peer_key = nullptr;
  SSL_get_tmp_key(ssl, &local_key);
  SSL_get_peer_tmp_key(ssl, &peer_key);
  for (EVP_PKEY* key : {local_key, peer_key}) {
    if (key != nullptr) EVP_PKEY_set_type(key, EVP_PKEY_X25519);  // frees the key material
    EVP_PKEY_free(key);
  }
  ERR_clear_error();
}

}  // namespace

uint32_t read_u32_at(std::string_view bytes, size_t offset) {
  return bytes.size() < offset + 4 ? UINT32_MAX : std::byteswap(load<uint32_t>(bytes.data() + offset));
}

struct Stream::WebSocket {
  FrameDecoder decoder;
  bool is_writing = false;  // the reader writes too, when it responds to a Ping
  Signal frame_written;
};

Stream::Stream(asio::io_context& io, Fd socket) : socket_(io, socket.get()) { socket.release(); }

Stream::~Stream() {
  shut_down();
  SSL_free(ssl_);
}

void Stream::set_deadline(Clock::time_point deadline, Ends ends) {
  deadline_.reset();
  if (deadline == kNever) return;
  deadline_ = std::make_shared<asio::steady_timer>(socket_.get_executor(), deadline);
  deadline_->async_wait([this, ends, timer = std::weak_ptr(deadline_)](const boost::system::error_code&) {
    if (timer.expired()) return;
    if (ends == Ends::kReading)
      ::shutdown(descriptor(), SHUT_RD);
    else
      shut_down();
  });
}

void Stream::on_disconnect(std::function<void()> callback) {
  socket_.async_wait(Readiness::wait_error,
                     [callback = std::move(callback)](const boost::system::error_code&) { callback(); });
}

bool Stream::has_peer_closed() {
  pollfd request{descriptor(), POLLRDHUP, 0};
  return ::poll(&request, 1, 0) > 0;
}

void Stream::move_to(asio::io_context& io) { socket_ = asio::posix::stream_descriptor(io, socket_.release()); }

void Stream::begin_websocket() {
  websocket_ = std::make_unique<WebSocket>();
  unread_.resize(websocket_->decoder.decode(unread_));
}

void Stream::shut_down() {
  if (websocket_ && !websocket_->is_writing) try_write(websocket_->decoder.close_frame());
  if (ssl_ != nullptr && SSL_is_init_finished(ssl_) && (SSL_get_shutdown(ssl_) & SSL_SENT_SHUTDOWN) == 0)
    SSL_shutdown(ssl_);
  ERR_clear_error();
  ::shutdown(descriptor(), SHUT_RDWR);
}

// Interprets the result of an I/O call. Clears the thread's OpenSSL error queue, which must be empty for the next call
// on any stream.
Stream::Progress Stream::progress_of(ssize_t result, Readiness direction) const {
  if (result > 0) return {static_cast<size_t>(result)};
  if (ssl_ == nullptr) return result < 0 && errno == EAGAIN ? Progress{0, direction} : Progress{};
  const int error = SSL_get_error(ssl_, static_cast<int>(result));
  ERR_clear_error();
  if (error == SSL_ERROR_WANT_READ) return {0, Readiness::wait_read};
  if (error == SSL_ERROR_WANT_WRITE) return {0, Readiness::wait_write};
  if (error != SSL_ERROR_ZERO_RETURN) SSL_set_quiet_shutdown(ssl_, 1);
  return {};
}

Stream::Progress Stream::try_read(char* to, size_t size) {
  return progress_of(ssl_ ? SSL_read(ssl_, to, static_cast<int>(size)) : ::recv(descriptor(), to, size, 0),
                     Readiness::wait_read);
}

Stream::Progress Stream::try_write(std::string_view bytes) {
  return progress_of(ssl_ ? SSL_write(ssl_, bytes.data(), static_cast<int>(bytes.size()))
                          : ::send(descriptor(), bytes.data(), bytes.size(), MSG_NOSIGNAL),
                     Readiness::wait_write);
}

Task<char> Stream::peek() {
  char first = 0;
  while (::recv(descriptor(), &first, 1, MSG_PEEK) < 0 && errno == EAGAIN)
    co_await socket_.async_wait(Readiness::wait_read, kAwait);
  co_return first;
}

Task<ClientResult<void>> Stream::accept_tls(std::shared_ptr<const Tls> tls) {
  tls_ = std::move(tls);
  ssl_ = SSL_new(tls_->context.get());
  if (ssl_ == nullptr || !SSL_set_fd(ssl_, descriptor())) co_return close_silently();
  SSL_set_msg_callback(ssl_, count_key_update);
  SSL_set_msg_callback_arg(ssl_, &key_updates_);
  while (true) {
    const Progress progress = progress_of(SSL_accept(ssl_), Readiness::wait_read);
    if (progress.bytes > 0) break;
    if (!progress.waits_for) co_return close_silently();
    co_await socket_.async_wait(*progress.waits_for, kAwait);
  }
  clear_ephemeral_keys(ssl_);
  co_return ClientResult<void>();
}

std::string_view Stream::alpn() const {
  const uint8_t* name = nullptr;
  unsigned size = 0;
  SSL_get0_alpn_selected(ssl_, &name, &size);
  return {reinterpret_cast<const char*>(name), size};
}

std::string Stream::server_name() const {
  const char* const name = ssl_ ? SSL_get_servername(ssl_, TLSEXT_NAMETYPE_host_name) : nullptr;
  return name ? name : "";
}

// read_some() waits for the socket to be readable before it reads. That avoids a read that finds no data, and lets
// other tasks run even if this stream always has data.
Task<std::string_view> Stream::read_some() {
  static thread_local char buffer[64 << 10];
  if (!unread_.empty()) {
    const size_t size = unread_.copy(buffer, sizeof(buffer));
    unread_.erase(0, size).shrink_to_fit();
    co_return std::string_view(buffer, size);
  }
  while (true) {
    if (websocket_) {
      const bool is_open = co_await write_pong();
      if (!is_open) co_return std::string_view();
    }
    Progress progress{0, Readiness::wait_read};
    if (ssl_ != nullptr && SSL_has_pending(ssl_)) {
      co_await asio::post(socket_.get_executor(), asio::use_awaitable);
      progress = try_read(buffer, sizeof(buffer));
    }
    while (progress.waits_for) {
      co_await socket_.async_wait(*progress.waits_for, kAwait);
      progress = try_read(buffer, sizeof(buffer));
    }
    key_updates_ = 0;
    const size_t size = websocket_ ? websocket_->decoder.decode(std::span(buffer, progress.bytes)) : progress.bytes;
    if (size > 0 || progress.bytes == 0) co_return std::string_view(buffer, size);
  }
}

Task<ClientResult<std::string>> Stream::read_exactly(size_t size) {
  std::string bytes;
  while (bytes.size() < size && (websocket_ || !unread_.empty())) {
    const std::string_view more = co_await read_some();
    if (more.empty()) co_return close_silently();
    const size_t wanted = std::min(more.size(), size - bytes.size());
    bytes += more.substr(0, wanted);
    unread(more.substr(wanted));
  }
  size_t done = bytes.size();
  for (bytes.resize(size); done < size;) {
    const Progress progress = try_read(bytes.data() + done, size - done);
    done += progress.bytes;
    if (progress.bytes > 0) continue;
    if (!progress.waits_for) co_return close_silently();
    co_await socket_.async_wait(*progress.waits_for, kAwait);
  }
  co_return bytes;
}

Task<ClientResult<std::string>> Stream::read_packet(size_t bytes_max) {
  HELIUM_CO_ASSIGN(const std::string length, co_await read_exactly(4));
  const uint32_t size = read_u32_at(length, 0) - 4;
  if (size > bytes_max)
    co_return refuse(kProtocolViolation,
                     fmt::format("invalid message length during login: the limit is {} bytes", bytes_max));
  co_return co_await read_exactly(size);
}

Task<ClientResult<Message>> Stream::read_message(size_t bytes_max) {
  HELIUM_CO_ASSIGN(const std::string type, co_await read_exactly(1));
  Message message{type[0]};
  HELIUM_CO_ASSIGN(message.payload, co_await read_packet(bytes_max));
  co_return message;
}

Task<bool> Stream::write(std::string_view bytes) {
  return websocket_ && !bytes.empty() ? write_frame(encode_frame(FrameType::kBinary, bytes)) : write_raw(bytes);
}

// Responds to any Ping. Returns false if nothing more can be read.
Task<bool> Stream::write_pong() {
  if (websocket_->decoder.has_ended()) co_return false;
  std::optional<std::string> pong = websocket_->decoder.take_pong();
  if (!pong) co_return true;
  co_return co_await write_frame(std::move(*pong));
}

Task<bool> Stream::write_frame(std::string frame) {
  while (websocket_->is_writing) co_await websocket_->frame_written.wait(kNever);
  websocket_->is_writing = true;
  const bool is_written = co_await write_raw(frame);
  websocket_->is_writing = false;
  websocket_->frame_written.notify_all();
  co_return is_written;
}

Task<bool> Stream::write_raw(std::string_view bytes) {
  std::string copy;
  while (!bytes.empty()) {
    const Progress progress = try_write(bytes);
    bytes.remove_prefix(progress.bytes);
    if (progress.bytes > 0) continue;
    if (!progress.waits_for) co_return false;
    if (copy.empty()) bytes = copy.assign(bytes);
    co_await socket_.async_wait(*progress.waits_for, kAwait);
  }
  co_return true;
}

}  // namespace helium::proxy
