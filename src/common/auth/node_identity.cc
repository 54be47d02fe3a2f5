#include "common/auth/node_identity.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::auth {

Result<std::optional<NodeIdentity>> read_node_identity(const std::filesystem::path& keys_dir) {
  const std::filesystem::path file = keys_dir / kNodeIdentityFile;
  const Result<std::string> text = read_text_file(file);
  if (!text && text.error().code == ErrorCode::kNotFound) return std::nullopt;
  if (!text) return fail(text.error());
  Result<NodeIdentity> identity = decode_node_identity(*text);
  if (!identity) return fail(std::move(identity).error().context(fmt::format("read '{}'", file.string())));
  return *identity;
}

Result<NodeIdentity> ensure_node_identity(const std::filesystem::path& keys_dir) {
  HELIUM_ASSIGN(const std::optional<NodeIdentity> existing, read_node_identity(keys_dir));
  if (existing) return *existing;
  const NodeIdentity created{.key = load<SecretKey>(random_bytes(sizeof(SecretKey)).data())};
  HELIUM_TRY(write_node_identity(keys_dir, created));
  return created;
}

Status write_node_identity(const std::filesystem::path& keys_dir, const NodeIdentity& identity) {
  HELIUM_TRY(make_dirs(keys_dir / "holders"));
  if (::chmod(keys_dir.c_str(), 0700) != 0) return fail_errno("restrict the permissions of the keys directory", errno);
  return write_durable(keys_dir / kNodeIdentityFile, as_bytes(encode_node_identity(identity)));
}

}  // namespace helium::auth
