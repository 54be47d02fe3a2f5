#include "common/object_store/marker.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <set>

#include "common/base/crc32c.h"
#include "common/base/ids.h"
#include "common/base/log.h"
#include "common/io/daemon_user.h"
#include "common/io/durable_file.h"
#include "common/object_store/move/move_records.h"

namespace helium {
namespace {

constexpr std::string_view kMarkerHeader = "helium marker 1\n";
// Several old records are retained, because a listing could otherwise miss both a new record and its predecessor.
constexpr size_t kRetainedMarkerRecords = 4;
constexpr uint64_t kRenewalsPerListing = 6;  // A listing costs as much as twelve reads.
// The other processes wait this much longer than the one that added the last record, so that only one makes requests.
constexpr std::chrono::milliseconds kOtherRenewerDelay{1000};
constexpr int kMarkerReadAttempts = 3;

constexpr std::string_view kRevokedIdentity = "revoked";  // The dir_identity of a record that no directory owns.

std::string own_marker_prefix(const Marker::Options& options) {
  return marker_prefix(options.cluster.id, options.node);
}

std::string marker_name(MarkerVersion version) {
  return fmt::format("{:08x}-{:016x}", version.incarnation, version.counter);
}

// Parses as much of `text` as forms a number. Callers validate their input by formatting it again and comparing.
template <typename Number>
Number leading_number(std::string_view text, int base) {
  Number value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value, base);
  return value;
}

std::optional<MarkerVersion> parse_marker_name(std::string_view name) {
  if (name.size() < 9) return std::nullopt;
  const MarkerVersion version{leading_number<uint32_t>(name, 16), leading_number<uint64_t>(name.substr(9), 16)};
  return marker_name(version) == name ? std::optional(version) : std::nullopt;
}

std::string marker_checksum_line(std::string_view text) {
  return fmt::format("crc32c {:08x}\n", crc32c(as_bytes(text)));
}

// Returns the versions of the store's records in ascending order.
Result<std::vector<MarkerVersion>> list_marker_versions(ObjectStore& store, const std::string& prefix) {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list(prefix));
  std::vector<MarkerVersion> versions;
  for (const ObjectInfo& object : objects) {
    if (const auto version = parse_marker_name(object.key.substr(prefix.size()))) versions.push_back(*version);
  }
  return versions;
}

// Returns an empty string if the directory does not exist.
std::string identity_of_dir(const std::filesystem::path& dir) {
  const SharedDir shared(dir);
  struct statx status{};
  if (::statx(AT_FDCWD, shared.path().c_str(), 0, STATX_INO | STATX_BTIME, &status) != 0) return "";
  if ((status.stx_mask & STATX_BTIME) == 0) status.stx_btime = {};
  return fmt::format("{}@{}.{:09}", status.stx_ino, status.stx_btime.tv_sec, status.stx_btime.tv_nsec);
}

// It does not create the parents, because a cluster directory that was deleted must not come back.
Status create_marker_dir(const std::filesystem::path& dir) {
  if (::mkdir(dir.c_str(), 0700) != 0)
    return errno == EEXIST ? Status() : fail_errno(fmt::format("create directory '{}'", dir.string()), errno);
  // A storage daemon that is starting could miss a record that root creates under its own name.
  if (const Result<RunAs> user = find_storage_user(); user && ::geteuid() == 0)
    std::ignore = ::chown(dir.c_str(), user->uid, user->gid);
  return sync_dir(dir.parent_path());
}

Timestamp marker_clock_now() { return std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now()); }

std::unexpected<Error> not_the_owner(const ObjectStore& store, const std::string& reason) {
  return fail(
      ErrorCode::kFenced,
      fmt::format("this cluster directory may not write to object store {}, because {}", store.describe(), reason),
      "Nothing here is backed up. If the other cluster is in use, stop this one. If it is gone for "
      "good, run 'helium tenant attach' to take the object store over.");
}

// Releases without markers named the cluster directory only in the pageservers' claims (docs/formats/object_store.md).
// Returns kFenced if the newest claims of the cluster's tenants name other directories, and none names this one.
Status check_claims_name_no_other_dir(ObjectStore& store, const ClusterIdentity& cluster) {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> claims, store.list("claims/"));
  const std::string owner_line = fmt::format("\nowner {}/", cluster.id);
  std::string other_dir;
  for (size_t i = 0; i < claims.size(); ++i) {
    const std::string& key = claims[i].key;
    if (i + 1 < claims.size() && claims[i + 1].key.starts_with(key.substr(0, key.rfind('/') + 1))) continue;
    HELIUM_ASSIGN(const Bytes claim, store.get(key));
    const size_t line = as_text(claim).find(owner_line);
    if (line == std::string_view::npos) continue;
    std::string_view owner = as_text(claim).substr(line + owner_line.size());
    owner = owner.substr(0, owner.find('\n'));
    if (!owner.contains(' ')) continue;
    other_dir = decode_dir(owner.substr(owner.find(' ') + 1));
    if (other_dir == cluster.dir) return {};
  }
  if (other_dir.empty()) return {};
  return not_the_owner(store, fmt::format("the cluster in '{}' owns it", other_dir));
}

class FencedStore final : public ObjectStore {
 public:
  FencedStore(std::shared_ptr<ObjectStore> store, std::shared_ptr<Marker> marker)
      : store_(std::move(store)), marker_(std::move(marker)) {}

  Status put(std::string_view key, ByteView content, PutMode mode) override {
    HELIUM_TRY(marker_->shared_check());
    return store_->put(key, content, mode);
  }
  Status put_from(std::string_view key, uint64_t size, const ContentReader& read) override {
    HELIUM_TRY(marker_->shared_check());
    return store_->put_from(key, size, read);
  }
  bool link_from_file(std::string_view key, const std::string& file) override {
    return marker_->check() && store_->link_from_file(key, file);
  }
  bool link_to_file(std::string_view key, const std::string& file) override { return store_->link_to_file(key, file); }
  Status copy(std::string_view from, std::string_view to) override {
    HELIUM_TRY(marker_->shared_check());
    return store_->copy(from, to);
  }
  Status remove(std::string_view key) override {
    HELIUM_TRY(marker_->shared_check());
    return store_->remove(key);
  }
  Status remove_many(std::span<const std::string> keys) override {
    if (keys.empty()) return {};
    HELIUM_TRY(marker_->shared_check());
    return store_->remove_many(keys);
  }
  Result<Bytes> get(std::string_view key) override { return store_->get(key); }
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override {
    return store_->get_range(key, offset, to);
  }
  Result<uint64_t> size(std::string_view key) override { return store_->size(key); }
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override { return store_->list(prefix); }
  Result<std::vector<ObjectInfo>> list_after(std::string_view prefix, std::string_view after, size_t limit) override {
    return store_->list_after(prefix, after, limit);
  }
  void cancel() override { store_->cancel(); }
  std::string describe() const override { return store_->describe(); }

 private:
  const std::shared_ptr<ObjectStore> store_;
  const std::shared_ptr<Marker> marker_;
};

}  // namespace

// -- records ----------------------------------------------------------------------------------------------------------

std::string encode_marker(const MarkerRecord& record) {
  const std::string text = fmt::format(
      "{}version {}\nprevious {}\ndir {}\ndir_identity {}\nnonce {:016x}\nstore_id {:016x}\ntime {}\ninterval {}\n",
      kMarkerHeader, marker_name(record.version), marker_name(record.previous), encode_dir(record.dir),
      encode_dir(record.dir_identity), record.nonce, record.store_id, record.time.time_since_epoch().count(),
      record.interval.count());
  return text + marker_checksum_line(text);
}

Result<MarkerRecord> decode_marker(std::string_view text) {
  const size_t last_line = text.rfind("crc32c ");
  if (last_line == text.npos || text.substr(last_line) != marker_checksum_line(text.substr(0, last_line)))
    return fail(ErrorCode::kCorrupt, "the marker has a wrong checksum");
  if (!text.starts_with(kMarkerHeader))
    return fail(ErrorCode::kUnsupportedVersion, "the marker was written by a newer version of Helium");
  std::string_view rest = text.substr(kMarkerHeader.size());
  const auto next_value = [&] {
    const std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(std::min(rest.size(), line.size() + 1));
    return line.substr(line.find(' ') + 1);
  };
  MarkerRecord record;
  record.version = parse_marker_name(next_value()).value_or(MarkerVersion());
  record.previous = parse_marker_name(next_value()).value_or(MarkerVersion());
  record.dir = decode_dir(next_value());
  record.dir_identity = decode_dir(next_value());
  record.nonce = leading_number<uint64_t>(next_value(), 16);
  record.store_id = leading_number<uint64_t>(next_value(), 16);
  record.time = Timestamp(std::chrono::microseconds(leading_number<int64_t>(next_value(), 10)));
  record.interval = std::chrono::milliseconds(leading_number<uint32_t>(next_value(), 10));
  if (encode_marker(record) != text) return fail(ErrorCode::kCorrupt, "the marker is malformed");
  return record;
}

std::string marker_prefix(const std::string& cluster_id, uint64_t node) {
  return node != 0 ? fmt::format("markers/{}-node-{}/", cluster_id, node) : fmt::format("markers/{}/", cluster_id);
}

Result<std::optional<MarkerRecord>> read_marker(ObjectStore& store, const std::string& cluster_id, uint64_t node) {
  const std::string prefix = marker_prefix(cluster_id, node);
  for (int attempt = 1;; ++attempt) {
    HELIUM_ASSIGN(const std::vector<MarkerVersion> versions, list_marker_versions(store, prefix));
    if (versions.empty()) return std::nullopt;
    const std::string key = prefix + marker_name(versions.back());
    const Result<Bytes> content = store.get(key);
    // The record may have been superseded and removed since the listing.
    if (!content && content.error().code == ErrorCode::kNotFound && attempt < kMarkerReadAttempts) continue;
    Result<MarkerRecord> record = content ? decode_marker(as_text(*content)) : fail(content.error());
    if (!record) return fail(std::move(record).error().context(fmt::format("read '{}' in {}", key, store.describe())));
    return std::optional(std::move(*record));
  }
}

Result<std::vector<uint64_t>> list_node_markers(ObjectStore& store, const std::string& cluster_id) {
  const std::string prefix = fmt::format("markers/{}-node-", cluster_id);
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list("markers/"));
  std::set<uint64_t> nodes;
  for (const ObjectInfo& object : objects) {
    if (object.key.starts_with(prefix)) nodes.insert(leading_number<uint64_t>(object.key.substr(prefix.size()), 10));
  }
  nodes.erase(0);
  return std::vector(nodes.begin(), nodes.end());
}

Status revoke_marker(ObjectStore& store, const std::string& cluster_id, uint64_t node) {
  // A node never changes its incarnation, so the last one is above all of its records, including later ones.
  const MarkerRecord record{
      .version = {UINT32_MAX, 1}, .dir_identity = std::string(kRevokedIdentity), .time = marker_clock_now()};
  const Status put = store.put(marker_prefix(cluster_id, node) + marker_name(record.version),
                               as_bytes(encode_marker(record)), PutMode::kIfAbsent);
  return put || put.error().code == ErrorCode::kExists ? Status() : put;
}

std::chrono::milliseconds marker_silence_timeout(const MarkerRecord& record) {
  return std::chrono::seconds(2) + 2 * record.interval;
}

// -- the owner's side -------------------------------------------------------------------------------------------------

Marker::Options Marker::options_for(const ClusterIdentity& cluster, const StoreLocation& location) {
  Options options{.cluster = cluster};
  if (!location.is_directory()) return options;
  // Resolve symbolic links, because a copy of a link still points to the original's store.
  std::error_code store_error, dir_error;
  const std::string store = std::filesystem::weakly_canonical(location.text, store_error).string();
  const std::string dir = (std::filesystem::weakly_canonical(cluster.dir, dir_error) / "").string();
  options.is_store_inside = !store_error && !dir_error && store.starts_with(dir);
  return options;
}

Marker::Marker(std::shared_ptr<ObjectStore> store, Options options)
    : store_(std::move(store)), options_(std::move(options)) {}

std::filesystem::path Marker::local_dir() const { return std::filesystem::path(options_.cluster.dir) / "marker"; }

Result<std::vector<MarkerVersion>> Marker::local_versions() const {
  std::vector<MarkerVersion> versions;
  const SharedDir dir(local_dir());
  if (dir.error() == ENOENT) return versions;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(dir.path(), error), end; !error && entry != end;
       entry.increment(error)) {
    if (const auto version = parse_marker_name(entry->path().filename().string())) versions.push_back(*version);
  }
  if (error && error != std::errc::no_such_file_or_directory)
    return fail_errno(fmt::format("list '{}'", local_dir().string()), error.value());
  std::ranges::sort(versions);
  return versions;
}

Result<std::optional<MarkerRecord>> Marker::read_local(MarkerVersion version) const {
  const std::filesystem::path path = local_dir() / marker_name(version);
  const SharedDir dir(local_dir());
  if (dir.error() == ENOENT) return std::nullopt;
  const Result<std::string> text = read_text_file(dir.path() / path.filename());
  if (!text && text.error().code == ErrorCode::kNotFound) return std::nullopt;
  Result<MarkerRecord> record = text ? decode_marker(*text) : fail(text.error());
  if (!record) return fail(std::move(record).error().context(fmt::format("read '{}'", path.string())));
  return std::optional(std::move(*record));
}

Result<std::optional<MarkerRecord>> Marker::newest_local() const {
  HELIUM_ASSIGN(const std::vector<MarkerVersion> versions, local_versions());
  if (versions.empty()) return std::nullopt;
  return read_local(versions.back());
}

Result<std::optional<MarkerRecord>> Marker::read_if_owner() const {
  // Read the store before the disk. Each of our records is on the disk before it is in the store.
  HELIUM_ASSIGN(std::optional<MarkerRecord> current, read_marker(*store_, options_.cluster.id, options_.node));
  if (!current) {
    HELIUM_ASSIGN(const std::vector<MarkerVersion> own, local_versions());
    // With nodes, the claims rightly name the directories of other nodes.
    if (own.empty() && !options_.is_store_inside && options_.node == 0)
      HELIUM_TRY(check_claims_name_no_other_dir(*store_, options_.cluster));
    return current;
  }
  if (current->dir_identity == kRevokedIdentity) return not_the_owner(*store_, "the cluster has given up this node");
  const bool is_same_dir = options_.is_store_inside || current->dir == options_.cluster.dir ||
                           current->dir_identity == identity_of_dir(local_dir());
  if (!is_same_dir) return not_the_owner(*store_, fmt::format("the cluster in '{}' owns it", current->dir));
  HELIUM_ASSIGN(const std::optional<MarkerRecord> local, read_local(current->version));
  if (local == current) return current;
  HELIUM_ASSIGN(const std::vector<MarkerVersion> versions, local_versions());
  // A record that is older than ours and no longer on the disk means that the store was put back in time.
  if (!local && !versions.empty() && current->version < versions.back()) {
    HELIUM_TRY(MoveRecords(*store_, options_.cluster.id).check_has_not_moved());
    return current;
  }
  return not_the_owner(*store_, "a newer copy of this cluster, or a restored one, has written there");
}

Result<MarkerRecord> Marker::save_local(MarkerRecord record) const {
  if (SharedDir(local_dir()).error() == ENOENT) HELIUM_TRY(create_marker_dir(local_dir()));
  const SharedDir dir(local_dir());
  record.dir = options_.cluster.dir;
  record.dir_identity = identity_of_dir(local_dir());
  last_nonce_ = record.nonce = random_u64();
  record.time = marker_clock_now();
  const std::filesystem::path path = dir.path() / marker_name(record.version);
  const std::filesystem::path temporary = fmt::format("{}.{:016x}", path.string(), record.nonce);
  HELIUM_ASSIGN(const Fd file, open_file(temporary, O_CREAT | O_EXCL | O_WRONLY, 0600));
  Status saved = pwrite_all(file, as_bytes(encode_marker(record)), 0);
  if (saved) fdatasync_or_die(file, temporary.string());
  // link() fails if the name exists, so all processes of the cluster agree on one record for each version.
  if (saved && ::link(temporary.c_str(), path.c_str()) != 0 && errno != EEXIST)
    saved = fail_errno(fmt::format("create '{}'", path.string()), errno);
  ::unlink(temporary.c_str());
  HELIUM_TRY(saved);
  HELIUM_ASSIGN(const std::optional<MarkerRecord> winner, read_local(record.version));
  return winner.value_or(record);
}

Status Marker::publish(const MarkerRecord& record) const {
  // The process that saved the record may not have done this yet.
  HELIUM_TRY(sync_dir(SharedDir(local_dir()).path()));
  const Status put = store_->put(own_marker_prefix(options_) + marker_name(record.version),
                                 as_bytes(encode_marker(record)), PutMode::kIfAbsent);
  // An existing record may be the same one. The caller finds out with read_if_owner().
  return put || put.error().code == ErrorCode::kExists ? Status() : put;
}

void Marker::remove_old_records() const {
  const std::vector<MarkerVersion> local = local_versions().value_or(std::vector<MarkerVersion>());
  if (local.size() < 2 * kRetainedMarkerRecords) return;
  const MarkerVersion first_retained = local[local.size() - kRetainedMarkerRecords];
  const auto stored = list_marker_versions(*store_, own_marker_prefix(options_)).value_or(std::vector<MarkerVersion>());
  std::vector<std::string> keys;
  for (size_t i = 0; i + kRetainedMarkerRecords < stored.size(); ++i)
    keys.push_back(own_marker_prefix(options_) + marker_name(stored[i]));
  (void)store_->remove_many(keys);  // A later call removes what is left.
  // This also removes the temporary files of crashed processes, whose names begin with their version.
  const SharedDir dir(local_dir());
  std::error_code error;
  for (std::filesystem::directory_iterator entry(dir.path(), error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry->path().filename().string() < marker_name(first_retained)) ::unlink(entry->path().c_str());
  }
}

Status Marker::check() {
  if (!has_renewed_) {
    // The record promises no successor, because the caller may be a short command. A full disk must not stop uploads,
    // since they free space.
    const Status renewed = renew(true);
    if (renewed || renewed.error().code != ErrorCode::kNoSpace) return renewed;
  }
  HELIUM_TRY(read_if_owner());
  return {};
}

Status Marker::shared_check() {
  MutexLock lock(check_mutex_);
  if (const auto running = running_check_) {
    while (!running->has_value()) check_ended_.wait(lock);
    return **running;
  }
  running_check_ = std::make_shared<std::optional<Status>>();
  lock.unlock();
  const Status result = check();
  lock.lock();
  running_check_->emplace(result);
  running_check_.reset();
  check_ended_.notify_all();
  return result;
}

Status Marker::renew(bool is_stopping) {
  // Read the disk before the store. The store then has at least the predecessor of `local`, unless it lost objects.
  HELIUM_ASSIGN(const std::optional<MarkerRecord> local, newest_local());
  HELIUM_ASSIGN(std::optional<MarkerRecord> current, read_if_owner());
  const auto current_version = [&] { return current ? current->version : MarkerVersion(); };
  if (local && local->previous == current_version()) {  // The last put failed, or is still in progress.
    HELIUM_TRY(publish(*local));
    HELIUM_ASSIGN(current, read_if_owner());
  }
  const bool has_lost_objects = local && current_version() < local->version;
  // An old copy of the configuration may name the source of a finished move.
  if (has_lost_objects) HELIUM_TRY(MoveRecords(*store_, options_.cluster.id).check_has_not_moved());
  const MarkerVersion last = has_lost_objects ? local->version : current ? current->version : MarkerVersion{1, 0};
  HELIUM_ASSIGN(const MarkerRecord record,
                save_local({.version = {last.incarnation, last.counter + 1},
                            .previous = current_version(),
                            .store_id = current && !has_lost_objects ? current->store_id : random_u64(),
                            .interval = is_stopping ? std::chrono::milliseconds(0) : options_.interval}));
  HELIUM_TRY(publish(record));
  HELIUM_TRY(read_if_owner());
  if (has_lost_objects)
    log::info("the object store is new or older than this cluster's last upload", {{"store", store_->describe()}});
  has_renewed_ = true;
  remove_old_records();
  return {};
}

// This cannot make a fenced directory the owner. Within the incarnation, the owner's records have taken the next name,
// or `local` was removed. A record of a later incarnation stays the highest.
Result<bool> Marker::extend(const MarkerRecord& local) {
  const auto key = [&](MarkerVersion version) { return own_marker_prefix(options_) + marker_name(version); };
  const Result<Bytes> takeover = store_->get(key({options_.node != 0 ? UINT32_MAX : local.version.incarnation + 1, 1}));
  if (takeover) return false;
  if (takeover.error().code != ErrorCode::kNotFound) return fail(takeover.error());
  // A new record would otherwise hide that the store has lost objects.
  const Result<Bytes> stored = store_->get(key(local.version));
  if (!stored || as_text(*stored) != encode_marker(local)) return false;
  HELIUM_ASSIGN(const MarkerRecord record,
                save_local({.version = {local.version.incarnation, local.version.counter + 1},
                            .previous = local.version,
                            .store_id = local.store_id,
                            .interval = options_.interval}));
  HELIUM_TRY(sync_dir(SharedDir(local_dir()).path()));
  return store_->put(key(record.version), as_bytes(encode_marker(record)), PutMode::kIfAbsent).has_value();
}

Status Marker::renew_if_due() {
  HELIUM_ASSIGN(const std::optional<MarkerRecord> local, newest_local());
  if (has_renewed_ && local) {
    const Timestamp now = marker_clock_now();
    std::chrono::milliseconds wait = std::min(local->interval, options_.interval);
    if (local->nonce != last_nonce_) wait += std::min(wait, kOtherRenewerDelay);
    if (local->time <= now && now - wait < local->time) return {};
    if (may_extend_ && local->version.counter % kRenewalsPerListing != 0) {
      HELIUM_ASSIGN(const bool is_extended, extend(*local));
      if (is_extended) return {};
    }
  }
  const Status renewed = renew();
  may_extend_ = renewed.has_value();
  return renewed;
}

Result<uint32_t> Marker::take_over() {
  const MoveRecords moves(*store_, options_.cluster.id);
  HELIUM_TRY(moves.check_has_not_moved());
  HELIUM_ASSIGN(const std::vector<MarkerVersion> local, local_versions());
  HELIUM_ASSIGN(const std::vector<MarkerVersion> stored, list_marker_versions(*store_, own_marker_prefix(options_)));
  const MarkerVersion current = stored.empty() ? MarkerVersion() : stored.back();
  const uint32_t incarnation = std::max({1u, current.incarnation, local.empty() ? 0u : local.back().incarnation}) + 1;
  HELIUM_ASSIGN(const MarkerRecord record,
                save_local({.version = {incarnation, 1}, .previous = current, .store_id = random_u64()}));
  HELIUM_TRY(publish(record));
  if (const auto owned = read_if_owner(); !owned) {
    if (owned.error().code != ErrorCode::kFenced) return fail(owned.error());
    return fail(ErrorCode::kExists, fmt::format("another cluster directory took object store {} over at the same time",
                                                store_->describe()));
  }
  HELIUM_TRY(moves.check_has_not_moved());  // A move may have ended before it could see the record.
  has_renewed_ = true;
  return incarnation;
}

std::shared_ptr<ObjectStore> fenced_store(std::shared_ptr<ObjectStore> store, std::shared_ptr<Marker> marker) {
  return std::make_shared<FencedStore>(std::move(store), std::move(marker));
}

}  // namespace helium
