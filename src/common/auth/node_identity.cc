#include "common/auth/node_identity.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <cstdio>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::auth {
namespace {

Result<std::optional<NodeIdentity>> read_identity_file(const std::filesystem::path& file) {
  const Result<std::string> text = read_text_file(file);
  if (!text && text.error().code == ErrorCode::kNotFound) return std::nullopt;
  if (!text) return fail(text.error());
  Result<NodeIdentity> identity = decode_node_identity(*text);
  if (!identity) return fail(std::move(identity).error().context(fmt::format("read '{}'", file.string())));
  return *identity;
}

}  // namespace

Result<std::optional<NodeIdentity>> read_node_identity(const std::filesystem::path& keys_dir) {
  return read_identity_file(keys_dir / kNodeIdentityFile);
}

NodeIdentity new_node_identity(NodeId id) { return {id, load<SecretKey>(random_bytes(sizeof(SecretKey)).data())}; }

Result<NodeIdentity> ensure_node_identity(const std::filesystem::path& keys_dir) {
  HELIUM_ASSIGN(const std::optional<NodeIdentity> existing, read_node_identity(keys_dir));
  if (existing) return *existing;
  const NodeIdentity created = new_node_identity();
  HELIUM_TRY(write_node_identity(keys_dir, created));
  return created;
}

Status write_node_identity(const std::filesystem::path& keys_dir, const NodeIdentity& identity) {
  HELIUM_TRY(make_dirs(keys_dir / "holders"));
  if (::chmod(keys_dir.c_str(), 0700) != 0) return fail_errno("restrict the permissions of the keys directory", errno);
  return write_durable(keys_dir / kNodeIdentityFile, as_bytes(encode_node_identity(identity)));
}

Result<std::optional<NodeIdentity>> read_next_node_identity(const std::filesystem::path& keys_dir) {
  return read_identity_file(keys_dir / kNextNodeIdentityFile);
}

Status write_next_node_identity(const std::filesystem::path& keys_dir, const NodeIdentity& identity) {
  return write_durable(keys_dir / kNextNodeIdentityFile, as_bytes(encode_node_identity(identity)));
}

Status use_next_node_identity(const std::filesystem::path& keys_dir) {
  if (std::rename((keys_dir / kNextNodeIdentityFile).c_str(), (keys_dir / kNodeIdentityFile).c_str()) != 0)
    return fail_errno("replace the node's key", errno);
  return sync_dir(keys_dir);
}

}  // namespace helium::auth
