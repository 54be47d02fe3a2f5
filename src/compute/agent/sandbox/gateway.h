// Gateway serves the requests with which an agent in a sandbox reaches storage and the other endpoints of its timeline.
// It runs as root in the supervisor, and trusts nothing that it receives. docs/internals/sandbox.md lists the requests.
//
// The working directory must be the endpoint's. Each connection has a thread, and the threads are never joined, so the
// object must exist until the process exits.

#pragma once

#include <atomic>
#include <filesystem>
#include <string>

#include "common/auth/channel.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/wal/primary_lock.h"

namespace helium::agent {

class Gateway {
 public:
  Gateway(EndpointSpec spec, std::string endpoint_id, std::filesystem::path addresses_file)
      : spec_(std::move(spec)), endpoint_id_(std::move(endpoint_id)), addresses_file_(std::move(addresses_file)) {}

  // Creates the directory `dir` with the socket, and starts to serve it.
  Status start(const std::filesystem::path& dir);

 private:
  void accept_forever();
  // These functions return an error only if they have not responded yet.
  Status serve(auth::Channel& agent);
  Status connect_to_storage(auth::Channel& agent, const std::string& address) const;
  Status connect_to_peer(auth::Channel& agent, const std::string& name, const std::string& socket) const;
  Status connect_to_relay(auth::Channel& agent, const std::string& request) const;
  Status use_primary_lock(auth::Channel& agent, const std::string& action);

  const EndpointSpec spec_;
  const std::string endpoint_id_;
  const std::filesystem::path addresses_file_;
  Fd listener_;
  std::atomic<int> thread_count_ = 0;
  Mutex mutex_;
  PrimaryLock primary_lock_ GUARDED_BY(mutex_){spec_.primary_lock_fd};
};

}  // namespace helium::agent
