#include "pageserver/layer/remote/remote_tenant.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/threads/for_each.h"

namespace helium::layer {
namespace {

constexpr size_t kIdDigits = 32;
constexpr std::string_view kClaimHeader = "helium claim 1\nowner ";

template <typename Number>
bool parse_all_hex(std::string_view digits, Number& number) {
  return digits.size() == 2 * sizeof(number) &&
         std::from_chars(digits.begin(), digits.end(), number, 16).ptr == digits.end();
}

std::string with_generation(const std::string& prefix, uint32_t generation) {
  return fmt::format("{}{:08x}", prefix, generation);
}
std::string checksum_line(std::string_view text) { return fmt::format("crc32c {:08x}\n", crc32c(as_bytes(text))); }

// Parses "GENERATION-SEQUENCE", with which the keys of indexes and of settings end.
std::optional<IndexVersion> parse_object_version(std::string_view name) {
  IndexVersion version;
  if (name.size() > 9 && parse_all_hex(name.substr(0, 8), version.generation) &&
      parse_all_hex(name.substr(9), version.sequence))
    return version;
  return std::nullopt;
}

// Returns the keys of the objects with settings.
Result<std::map<IndexVersion, std::string>> list_config_objects(ObjectStore& store, const std::string& prefix) {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list(prefix));
  std::map<IndexVersion, std::string> keys;
  for (const ObjectInfo& object : objects) {
    const std::string_view name = std::string_view(object.key).substr(prefix.size());
    if (const auto version = parse_object_version(name)) keys[*version] = object.key;
  }
  if (keys.empty() && !objects.empty())  // The default settings could shorten the history.
    return fail(ErrorCode::kUnsupportedVersion, "the tenant's settings have an unknown key: " + objects.front().key);
  return keys;
}

}  // namespace

Bytes encode_claim(const Claim& claim, uint64_t nonce) {
  std::string text = fmt::format("{}{}\nnonce {:016x}\n", kClaimHeader, claim.owner, nonce);
  if (claim.assignment != 0) text += fmt::format("assignment {:016x}\n", claim.assignment);
  if (!claim.address.empty()) text += fmt::format("address {}\n", claim.address);
  text += checksum_line(text);
  return Bytes(as_bytes(text).begin(), as_bytes(text).end());
}

Result<Claim> decode_claim(ByteView bytes) {
  std::string_view text = as_text(bytes);
  const size_t last_line = text.rfind("crc32c ");
  if (last_line == text.npos || text.substr(last_line) != checksum_line(text.substr(0, last_line))) {
    return fail(ErrorCode::kCorrupt, "ownership claim: checksum mismatch");
  }
  if (!text.starts_with(kClaimHeader))
    return fail(ErrorCode::kUnsupportedVersion, "ownership claim: written by a newer version of Helium");
  text.remove_prefix(kClaimHeader.size());
  Claim claim{.owner = std::string(text.substr(0, text.find('\n')))};
  constexpr std::string_view kAddress = "\naddress ";
  if (const size_t line = text.find(kAddress); line != text.npos) {
    const std::string_view rest = text.substr(line + kAddress.size());
    claim.address = rest.substr(0, rest.find('\n'));
  }
  constexpr std::string_view kAssignment = "\nassignment ";
  if (const size_t line = text.find(kAssignment); line != text.npos) {
    text.remove_prefix(line + kAssignment.size());
    if (!parse_all_hex(text.substr(0, text.find('\n')), claim.assignment))
      return fail(ErrorCode::kCorrupt, "ownership claim: invalid assignment number");
  }
  return claim;
}

Status remove_objects(ObjectStore& store, std::string_view prefix) {
  HELIUM_ASSIGN(std::vector<ObjectInfo> objects, store.list(prefix));
  std::vector<std::string> keys;
  for (ObjectInfo& object : objects) keys.push_back(std::move(object.key));
  return store.remove_many(keys);
}

Result<std::set<ShardId>> RemoteTenant::list_tenants(ObjectStore& store, const std::string& id_prefix) {
  constexpr std::string_view kClaims = "claims/";
  HELIUM_ASSIGN(const std::vector<ObjectInfo> claims, store.list(std::string(kClaims) + id_prefix));
  std::set<ShardId> tenants;
  for (const ObjectInfo& claim : claims) {
    if (const auto tenant = parse_shard_id(claim.key.substr(kClaims.size(), claim.key.rfind('/') - kClaims.size())))
      tenants.insert(*tenant);
  }
  return tenants;
}

std::string RemoteTenant::index_key(const TimelineId& timeline, IndexVersion version) const {
  return fmt::format("{}index/{}/{:08x}-{:016x}", prefix(), to_string(timeline), version.generation, version.sequence);
}

Result<std::vector<uint32_t>> RemoteTenant::generations_in(const std::string& prefix) const {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store_->list(prefix));
  std::vector<uint32_t> generations;
  for (const ObjectInfo& object : objects) {
    if (uint32_t generation = 0; parse_all_hex(std::string_view(object.key).substr(prefix.size()), generation))
      generations.push_back(generation);
  }
  return generations;
}

// Creates the object unless it exists. An existing object with the same content counts as success, because the response
// to an earlier attempt may have been lost.
Status RemoteTenant::put_if_absent(const std::string& key, ByteView content) {
  Status put = store_->put(key, content, PutMode::kIfAbsent);
  if (put || put.error().code != ErrorCode::kExists) return put;
  HELIUM_ASSIGN(const Bytes existing, store_->get(key));
  return std::ranges::equal(existing, content) ? Status() : put;
}

Result<Claim> RemoteTenant::newest_claim() const {
  HELIUM_ASSIGN(const std::vector<uint32_t> generations, generations_in(claim_prefix()));
  if (generations.empty()) return Claim();
  const std::string key = with_generation(claim_prefix(), generations.back());
  HELIUM_ASSIGN(const Bytes bytes, store_->get(key));
  Result<Claim> claim = decode_claim(bytes);
  if (!claim) return fail(std::move(claim).error().context("read " + key));
  claim->generation = generations.back();
  return claim;
}

Status RemoteTenant::claim(const Claim& claim) {
  HELIUM_TRY(put_if_absent(with_generation(claim_prefix(), claim.generation), encode_claim(claim, nonce_)));
  // Creating the claim object does not prove that we are the owner: a later owner may have removed an earlier claim of
  // this generation while cleaning up old claims. So check that no claim has a higher generation.
  HELIUM_ASSIGN(const std::vector<uint32_t> generations, generations_in(claim_prefix()));
  if (!generations.empty() && generations.back() > claim.generation) return fail(mark_lost());
  assignment_ = claim.assignment;
  generation_ = claim.generation;
  // Remove old claim objects but keep the newest four. Otherwise a listing that runs concurrently could miss both the
  // newly created claim and the just removed previous one.
  for (size_t i = 0; i + 4 < generations.size(); ++i)
    (void)store_->remove(with_generation(claim_prefix(), generations[i]));
  return {};
}

Status RemoteTenant::confirm_ownership() {
  if (is_lost_) return fail(mark_lost());
  HELIUM_ASSIGN(const std::vector<uint32_t> generations, generations_in(claim_prefix()));
  if (generation_ == 0 || generations.empty() || generations.back() < generation_) {
    return fail(ErrorCode::kUnavailable,
                fmt::format("object store {} does not have this pageserver's ownership claim for tenant {}",
                            store_->describe(), tenant_));
  }
  if (generations.back() > generation_) return fail(mark_lost());
  return {};
}

Status RemoteTenant::repair_claim(const std::string& owner) {
  HELIUM_TRY(confirm_ownership());
  return store_->put(with_generation(claim_prefix(), generation_),
                     encode_claim({generation_, owner, assignment_, address_}, nonce_), PutMode::kReplace);
}

Error RemoteTenant::mark_lost() {
  if (!is_lost_.exchange(true))
    log::warn("tenant no longer belongs to this pageserver, stopping its uploads and deletions", {{"tenant", tenant_}});
  return {.code = ErrorCode::kFenced,
          .message = fmt::format("tenant {} no longer belongs to this pageserver", tenant_),
          .hint = "Run 'helium tenant attach' to take it back."};
}

Result<std::map<TimelineId, RemoteObjects>> RemoteTenant::list(std::optional<TimelineId> only_timeline) const {
  std::map<TimelineId, RemoteObjects> timelines;
  for (const bool lists_indexes : {true, false}) {
    const std::string dir = prefix() + (lists_indexes ? "index/" : "layers/");
    HELIUM_ASSIGN(const std::vector<ObjectInfo> objects,
                  store_->list(only_timeline ? dir + to_string(*only_timeline) + "/" : dir));
    for (const ObjectInfo& object : objects) {
      const std::string_view suffix = std::string_view(object.key).substr(dir.size());
      const auto timeline = parse_timeline_id(suffix.substr(0, suffix.find('/')));
      if (!timeline || suffix.size() <= kIdDigits + 10) continue;  // ignore objects that Helium did not write
      const std::string_view name = suffix.substr(kIdDigits + 1);
      if (const auto version = parse_object_version(name); lists_indexes && version) {
        timelines[*timeline].indexes.insert(*version);
      } else if (!lists_indexes && (parse_layer_name(name) || name.starts_with(EditFile::kNamePrefix))) {
        timelines[*timeline].layers.emplace(name, object.size);
      }
    }
  }
  return timelines;
}

Result<TimelineIndex> RemoteTenant::get_index(const TimelineId& timeline, IndexVersion version, IndexFiles* files,
                                              size_t threads) const {
  const std::string key = index_key(timeline, version);
  HELIUM_ASSIGN(const Bytes bytes, store_->get(key));
  IndexFiles known = files != nullptr ? std::exchange(*files, {bytes, {}}) : IndexFiles();
  const auto read_files = [&](std::span<const EditFile> listed) -> Result<std::vector<Bytes>> {
    std::vector<Bytes> contents;
    for (const EditFile& file : listed) contents.push_back(std::move(known.edit_files[file.name()]));
    const Status downloaded = for_each_concurrently(listed.size(), threads, [&](size_t i) -> Status {
      if (listed[i].matches(contents[i])) return {};
      HELIUM_ASSIGN(contents[i], store_->get(layer_prefix(timeline) + listed[i].name()));
      return {};
    });
    if (!downloaded) {
      if (downloaded.error().code != ErrorCode::kNotFound) return fail(downloaded.error());
      // A missing edit file is damage only if its index is still the newest.
      HELIUM_ASSIGN(const std::vector<ObjectInfo> indexes, store_->list(key.substr(0, key.rfind('/') + 1)));
      if (indexes.empty() || indexes.back().key != key) return fail(downloaded.error());
    }
    for (size_t i = 0; files != nullptr && i < listed.size(); ++i) files->edit_files[listed[i].name()] = contents[i];
    return contents;
  };
  Result<TimelineIndex> index = decode_timeline_index(bytes, read_files);
  if (index && (index->timeline_id != timeline || index->version != version))
    index = fail(ErrorCode::kCorrupt, "timeline id or version does not match the object key");
  if (!index) return fail(std::move(index).error().context(fmt::format("read {} of {}", key, store_->describe())));
  return index;
}

Status RemoteTenant::put_index(const TimelineId& timeline, IndexVersion version, ByteView encoded) {
  return put_if_absent(index_key(timeline, version), encoded);
}

Status RemoteTenant::remove_timeline(const TimelineId& timeline) {
  const IndexVersion tombstone{generation_, RemoteObjects::kTombstone};
  HELIUM_TRY(confirm_ownership());
  HELIUM_TRY(put_if_absent(index_key(timeline, tombstone), as_bytes("deleted\n")));
  HELIUM_TRY(confirm_ownership());
  HELIUM_ASSIGN(auto timelines, list(timeline));
  std::vector<std::string> keys;
  for (const auto& [name, size] : timelines[timeline].layers) keys.push_back(layer_prefix(timeline) + name);
  for (const IndexVersion version : timelines[timeline].indexes) {
    if (version < tombstone) keys.push_back(index_key(timeline, version));
  }
  return store_->remove_many(keys);
}

Status RemoteTenant::remove_all() { return remove_objects(*store_, prefix()); }

Result<Bytes> RemoteTenant::get_config() const {
  HELIUM_ASSIGN(const auto keys, list_config_objects(*store_, config_prefix()));
  return keys.empty() ? Bytes() : store_->get(keys.rbegin()->second);
}

// Each change gets a new key, so that a late repetition of an earlier put, such as a rewrite, cannot undo it.
Status RemoteTenant::put_config(ByteView config) {
  HELIUM_TRY(confirm_ownership());
  HELIUM_ASSIGN(auto keys, list_config_objects(*store_, config_prefix()));
  const uint64_t sequence = keys.empty() ? 1 : keys.rbegin()->first.sequence + 1;
  HELIUM_TRY(store_->put(fmt::format("{}-{:016x}", with_generation(config_prefix(), generation_), sequence), config,
                         PutMode::kReplace));
  HELIUM_TRY(confirm_ownership());
  // Three earlier objects stay for concurrent readers. The next change repeats a removal that fails.
  while (keys.size() > 3 && store_->remove(keys.begin()->second)) keys.erase(keys.begin());
  return {};
}

Result<HeatMap> RemoteTenant::get_heat_map() const {
  HELIUM_ASSIGN(const Bytes bytes, store_->get(prefix() + "heat_map"));
  return decode_heat_map(bytes);
}

// A late upload by an earlier owner can replace a newer heat map. That only makes the secondary less warm.
Status RemoteTenant::put_heat_map(const HeatMap& map) {
  HELIUM_TRY(confirm_ownership());
  return store_->put(prefix() + "heat_map", encode_heat_map(map), PutMode::kReplace);
}

}  // namespace helium::layer
