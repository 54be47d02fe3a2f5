// An existing etcd cluster that the control nodes use instead of members of their own (docs/formats/etcd.md).
//
// Each control node describes it in a file of its own, which is read for each request. The functions block and are
// thread safe. `dir` is the cluster directory.

#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/auth/channel.h"
#include "common/base/result.h"
#include "common/io/net.h"
#include "common/state/cluster_dir.h"

namespace helium::state::etcd {

inline constexpr const char* kExternalFile = "external.json";  // It is in the directory "etcd".

struct ExternalEtcd {
  std::vector<std::string> urls{};      // Each is https://HOST:PORT.
  std::string ca_file{};                // If it is empty, the system's CAs apply.
  std::string cert_file{}, key_file{};  // The client's certificate and key, or empty.
  std::string prefix{};                 // It precedes all keys, and belongs to one cluster.
};

std::string encode_external(const ExternalEtcd& etcd);
// Fails with kInvalid.
Result<ExternalEtcd> decode_external(std::string_view text);

bool uses_external_etcd(const std::filesystem::path& dir);
// Returns nullopt if the control nodes run etcd themselves.
Result<std::optional<ExternalEtcd>> read_external_etcd(const std::filesystem::path& dir);

struct ExternalConnection {
  auth::Channel channel;
  size_t attempt = 0;  // The argument for prefer_next_member().
};
// Connects with TLS to the first member that accepts, beginning with the one that this process has used last. Unlike
// tcp_connect(), it is allowed under the cluster lock, because it is part of a commit. Fails with kUnavailable.
Result<ExternalConnection> connect_to_external(const ExternalEtcd& etcd, Timeout timeout);
// Makes later connections begin with another member. Call it when a request on that connection has failed.
void prefer_next_member(size_t attempt);

}  // namespace helium::state::etcd
