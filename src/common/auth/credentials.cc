#include "common/auth/credentials.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/auth/base64.h"
#include "common/base/crc32c.h"
#include "common/base/sha256.h"

namespace helium::auth {
namespace {

constexpr std::string_view kCredentialsKind = "helium-credentials", kKeyringKind = "helium-keyring",
                           kNodeKind = "helium-node";

using NamedLines = std::multimap<std::string_view, std::string_view>;
using RawKey = std::array<uint8_t, 32>;

std::string checksum_line(std::string_view before) { return fmt::format("crc32c {:08x}\n", crc32c(as_bytes(before))); }
std::string key_text(const RawKey& key) { return to_base64(std::as_bytes(std::span(key))); }

std::string encode_lines(std::string_view kind, const Trust& trust, std::string_view own_lines) {
  std::string text = fmt::format("{} 1\n{}", kind, own_lines);
  for (const PublicKey& key : trust.keys) text += fmt::format("key {}\n", key_text(key.bytes));
  for (const auto& [name, digest] : trust.replicas) text += fmt::format("replica {} {}\n", name, digest);
  for (const std::string& address : trust.safekeepers) text += fmt::format("safekeeper {}\n", address);
  for (const auto& [id, node] : trust.nodes) {
    text += fmt::format("node {} {}", id, node.host);
    for (const PublicKey& key : node.keys) text += " " + key_text(key.bytes);
    text += "\n";
  }
  for (const auto& [id, host] : trust.safekeeper_hosts) text += fmt::format("safekeeper-host {} {}\n", id, host);
  return text + checksum_line(text);
}

std::pair<std::string_view, std::string_view> split_at(std::string_view text, char separator) {
  const size_t at = text.find(separator);
  return {text.substr(0, at), at == text.npos ? "" : text.substr(at + 1)};
}

std::string value_of(const NamedLines& lines, std::string_view name) {
  const auto found = lines.find(name);
  return found == lines.end() ? "" : std::string(found->second);
}

Result<NamedLines> decode_lines(std::string_view kind, std::string_view text) {
  const size_t last = text.find("\ncrc32c ");
  if (last == text.npos || !text.substr(last + 1).starts_with(checksum_line(text.substr(0, last + 1))))
    return fail(ErrorCode::kCorrupt, "the checksum is missing or wrong");
  NamedLines lines;
  for (std::string_view line, remaining = text.substr(0, last); !remaining.empty();) {
    std::tie(line, remaining) = split_at(remaining, '\n');
    lines.insert(split_at(line, ' '));
  }
  if (!lines.contains(kind)) return fail(ErrorCode::kCorrupt, fmt::format("the file is not a {} file", kind));
  if (value_of(lines, kind) != "1")
    return fail(ErrorCode::kUnsupportedVersion, "the file was written by a newer release of Helium",
                "Use that release.");
  return lines;
}

Result<RawKey> decode_key(std::string_view text) {
  const std::optional<Bytes> bytes = from_base64(text);
  if (!bytes || bytes->size() != sizeof(RawKey)) return fail(ErrorCode::kCorrupt, "a key is malformed");
  return load<RawKey>(bytes->data());
}

// Returns 0 if the text is not a number.
uint64_t decode_id(std::string_view text) {
  uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id);
  return id;
}

Status decode_node(std::string_view line, Trust& trust) {
  const auto [id_text, after_id] = split_at(line, ' ');
  auto [host, keys] = split_at(after_id, ' ');
  const NodeId id = decode_id(id_text);
  if (id == 0 || host.empty()) return fail(ErrorCode::kCorrupt, "the line of a node is malformed");
  TrustedNode& node = trust.nodes[id] = {std::string(host), {}};
  for (std::string_view text; !keys.empty();) {
    std::tie(text, keys) = split_at(keys, ' ');
    HELIUM_ASSIGN(const RawKey key, decode_key(text));
    node.keys.push_back({key});
  }
  return {};
}

Result<Trust> decode_trust(const NamedLines& lines) {
  Trust trust;
  for (const auto& [name, value] : lines) {
    if (name == "replica") trust.replicas.emplace(split_at(value, ' '));
    if (name == "safekeeper") trust.safekeepers.emplace(value);
    if (name == "safekeeper-host") trust.safekeeper_hosts.emplace(decode_id(value), split_at(value, ' ').second);
    if (name == "node") HELIUM_TRY(decode_node(value, trust));
    if (name != "key") continue;
    HELIUM_ASSIGN(const RawKey key, decode_key(value));
    trust.keys.push_back({key});
  }
  return trust;
}

}  // namespace

std::string token_digest(std::string_view token) { return to_base64(Sha256().add(as_bytes(token)).finish()); }

std::optional<Claims> check_token(const Trust& trust, std::string_view token) {
  const std::optional<Claims> claimed = unverified_claims(token);
  if (!claimed || claimed->role != Role::kReplica) return verify_token(token, trust.keys);
  const std::string digest = token_digest(token);
  return std::ranges::any_of(trust.replicas, [&](const auto& replica) { return replica.second == digest; })
             ? claimed
             : std::nullopt;
}

bool is_valid_from(const Trust& trust, const Claims& claims, const Peer& peer, NodeId own_node) {
  if (trust.nodes.empty() || claims.role == Role::kReplica) return true;
  const auto node = trust.nodes.find(claims.node);
  if (node == trust.nodes.end()) return false;
  if (claims.is_endpoint()) return true;
  return peer.is_remote ? peer.key && std::ranges::count(node->second.keys, *peer.key) > 0 : claims.node == own_node;
}

std::string encode_credentials(const Credentials& credentials) {
  std::string own = fmt::format("token {}\n", credentials.token);
  if (!credentials.operator_token.empty()) own += fmt::format("operator-token {}\n", credentials.operator_token);
  if (!credentials.admin_verifier.empty()) own += fmt::format("verifier {}\n", credentials.admin_verifier);
  if (credentials.node_key) own += fmt::format("node-key {}\n", key_text(credentials.node_key->bytes));
  return encode_lines(kCredentialsKind, credentials.trust, own);
}

Result<Credentials> decode_credentials(std::string_view text) {
  HELIUM_ASSIGN(const NamedLines lines, decode_lines(kCredentialsKind, text));
  HELIUM_ASSIGN(Trust trust, decode_trust(lines));
  if (!unverified_claims(value_of(lines, "token"))) return fail(ErrorCode::kCorrupt, "the token is malformed");
  Credentials credentials{std::move(trust), value_of(lines, "token"), value_of(lines, "verifier")};
  credentials.operator_token = value_of(lines, "operator-token");
  if (lines.contains("node-key")) {
    HELIUM_ASSIGN(credentials.node_key.emplace().bytes, decode_key(value_of(lines, "node-key")));
  }
  return credentials;
}

std::string encode_node_identity(const NodeIdentity& identity) {
  return encode_lines(kNodeKind, {}, fmt::format("id {}\nnode-key {}\n", identity.id, key_text(identity.key.bytes)));
}

Result<NodeIdentity> decode_node_identity(std::string_view text) {
  HELIUM_ASSIGN(const NamedLines lines, decode_lines(kNodeKind, text));
  HELIUM_ASSIGN(const RawKey key, decode_key(value_of(lines, "node-key")));
  return NodeIdentity{decode_id(value_of(lines, "id")), {key}};
}

std::string encode_keyring(const KeyringState& state) {
  return encode_lines(kKeyringKind, state.trust,
                      fmt::format("signer {}\npassword {}\nverifier {}\n", key_text(state.signer.bytes),
                                  state.admin_password, state.admin_verifier));
}

Result<KeyringState> decode_keyring(std::string_view text) {
  HELIUM_ASSIGN(const NamedLines lines, decode_lines(kKeyringKind, text));
  HELIUM_ASSIGN(Trust trust, decode_trust(lines));
  HELIUM_ASSIGN(const RawKey signer, decode_key(value_of(lines, "signer")));
  return KeyringState{std::move(trust), {signer}, value_of(lines, "password"), value_of(lines, "verifier")};
}

}  // namespace helium::auth
