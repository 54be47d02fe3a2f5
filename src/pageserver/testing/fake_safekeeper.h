// A minimal in-process safekeeper for tests.

#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <thread>

#include "common/base/testing/eventually.h"
#include "common/base/threads/mutex.h"
#include "pageserver/read/lsn_waiters.h"
#include "common/walclient/pg_socket.h"
#include "common/wire/pgwire.h"

namespace helium::pageserver {

// Streams the WAL that set_wal() gave it to any client, and reports all of it as committed. After set_silent(true), it
// sends neither WAL nor keepalives.
class FakeSafekeeper {
 public:
  FakeSafekeeper() : listener_(*tcp_listen({"127.0.0.1", 0})), port_(local_port(listener_)) {
    acceptor_ = std::thread([this] {
      while (Result<Fd> fd = tcp_accept(listener_))
        connections_.emplace_back(
            [this, socket = std::make_shared<walclient::PgSocket>(std::move(*fd))] { (void)serve(*socket); });
    });
  }
  ~FakeSafekeeper() {
    closing_ = true;
    shutdown_socket(listener_);
    acceptor_.join();
    for (std::thread& connection : connections_) connection.join();
  }
  HostPort address() const { return {"127.0.0.1", port_}; }

  void set_silent(bool silent) { silent_ = silent; }
  // Returns the number of WAL stream requests received.
  int stream_requests() const { return stream_requests_; }

  void set_wal(Lsn start, ByteView wal) {
    const MutexLock lock(mutex_);
    start_ = start;
    wal_.assign(wal.begin(), wal.end());
  }

 private:
  static constexpr std::chrono::seconds kTimeout{5};

  Status serve(walclient::PgSocket& socket) {
    HELIUM_TRY(socket.receive_startup(kTimeout));
    wire::MessageWriter ready;
    ready.begin('Z').text("I").end();
    HELIUM_TRY(socket.send(ready.view()));
    HELIUM_ASSIGN(const auto query, socket.receive(kTimeout));
    if (!query) return fail(ErrorCode::kTimeout, "timed out waiting for a command");
    const std::string text(reinterpret_cast<const char*>(query->payload.data()), query->payload.size() - 1);
    HELIUM_ASSIGN(const wire::WalCommand command, wire::parse_wal_command(text));
    Lsn next = std::get<wire::StartWalFeed>(command).start;
    ++stream_requests_;
    wire::MessageWriter copy;
    HELIUM_TRY(socket.send(copy.copy_both_response().view()));
    {
      const MutexLock lock(mutex_);
      HELIUM_TRY(socket.send_copy_data({wire::encode_feed_history({{1, start_}})}));
    }
    for (; !closing_; std::this_thread::sleep_for(std::chrono::milliseconds(5))) {
      if (silent_) continue;
      const MutexLock lock(mutex_);
      const Lsn commit = start_ + wal_.size();
      if (next < commit)
        HELIUM_TRY(socket.send_copy_data(
            {wire::encode_wal_data_header(next, commit, 0), ByteView(wal_).subspan(next - start_)}));
      else
        HELIUM_TRY(socket.send_copy_data({wire::encode_keepalive({commit}, 0)}));
      next = std::max(next, commit);
    }
    return {};
  }

  const Fd listener_;
  const uint16_t port_;
  std::atomic<bool> closing_{false};
  std::atomic<bool> silent_{false};
  std::atomic<int> stream_requests_{0};
  Mutex mutex_;
  Lsn start_ GUARDED_BY(mutex_);
  Bytes wal_ GUARDED_BY(mutex_);
  std::list<std::thread> connections_;
  std::thread acceptor_;
};

}  // namespace helium::pageserver
