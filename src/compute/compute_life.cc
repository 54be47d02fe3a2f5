#include "compute/compute_life.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <ctime>

#include "base/log.h"
#include "compute/auxiliary_files.h"
#include "compute/old_wal.h"
#include "compute/sequences.h"
#include "io/durable_file.h"
#include "vfs/disk_room.h"

namespace helium::compute {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kElectionPatience{5000};  // of one attempt
constexpr milliseconds kAbandonedPatience{10000};  // a member that starts anew, or whoever wants the timeline, takes less
constexpr milliseconds kOldWalLogged{5000};
constexpr milliseconds kWalWait{200};            // bounds how long stopping the shipper takes
constexpr uint32_t kTemplate1 = 1;               // its relations are the catalogs of databases that nobody changed
constexpr int kEndSeconds = 10;
constexpr milliseconds kLastFilesPatience{5000};
constexpr size_t kLastFilesBytesPerMs = 4096;  // and so much longer for each of them

bool definite(ErrorCode code) {
  return code == ErrorCode::kNotFound || code == ErrorCode::kInvalid || code == ErrorCode::kTooNew;
}

// The databases whose catalogs a first connection reads: the shared ones, and "postgres". template1 is left out.
std::vector<uint32_t> databases_to_prewarm(const wire::BootstrapReply& bootstrap) {
  std::vector<uint32_t> databases = {0};
  for (const std::string& folder : bootstrap.folders) {
    constexpr std::string_view kBase = "base/";
    if (!folder.starts_with(kBase)) continue;
    const uint32_t database = static_cast<uint32_t>(std::strtoul(folder.c_str() + kBase.size(), nullptr, 10));
    // initdb makes template1, template0 and postgres, in this order; others are for those who connect to them.
    if (database > kTemplate1 && database < 16384) databases.push_back(database);
  }
  // Of template0 and postgres, postgres has the higher number.
  if (databases.size() > 2) databases.erase(databases.begin() + 1, std::max_element(databases.begin() + 1, databases.end()));
  databases.resize(std::min<size_t>(databases.size(), 2));
  return databases;
}

// HELIUM_PREWARM=off, to measure what the warm start is worth.
bool prewarm_wanted() {
  const char* value = std::getenv("HELIUM_PREWARM");
  return value == nullptr || std::string_view(value) != "off";
}

// HELIUM_ARENA_MB=4: a table of files and blocks that is soon full, to see that dropped ones make room in it.
uint64_t arena_bytes() {
  const char* value = std::getenv("HELIUM_ARENA_MB");
  return value == nullptr ? vfs::CacheOptions().arena_bytes : std::strtoull(value, nullptr, 10) << 20;
}

}  // namespace

ComputeLife::ComputeLife(const EndpointSpec& spec, Heritage heritage, Wake wake)
    : spec_(spec), wake_(std::move(wake)), heritage_(std::move(heritage)) {
  if (!heritage_.wal_service.empty()) return;
  for (const SafekeeperAddress& member : spec_.safekeepers) heritage_.wal_service.push_back({member.id, member.wal});
}

ComputeLife::~ComputeLife() { end(); }

void ComputeLife::on_fenced(uint64_t newer_term) {
  if (fenced_.exchange(true)) return;
  kill_postgres();
  log::info("fenced: another compute took this timeline over", {{"timeline", spec_.timeline.timeline},
                                                                {"term", term_.load()}, {"newer_term", newer_term}});
  wake_();
}

void ComputeLife::on_damaged() {
  damaged_ = true;
  kill_postgres();
  wake_();
}

void ComputeLife::look_after_commits(std::chrono::steady_clock::time_point now) {
  if (!prepared_ || damaged()) return;
  const Lsn committed = proposer_->commit_lsn();
  if (!proposer_->is_abandoned() || committed != abandoned_at_) {
    abandoned_at_ = committed;
    abandoned_since_ = now;
  } else if (now - abandoned_since_ >= kAbandonedPatience) {
    log::warn("safekeepers that commits need have promised a later term, which nobody won: starting anew to get them back",
              {{"timeline", spec_.timeline.timeline}, {"term", term_.load()}, {"committed", committed}});
    on_damaged();
  }
}

void ComputeLife::kill_postgres() {
  const std::lock_guard lock(mutex_);
  if (!cache_) return;
  cache_->fence();
  cache_->kill_all();
}

void ComputeLife::cancel() {
  canceled_ = true;
  std::shared_ptr<walclient::WalProposer> proposer;
  std::shared_ptr<PageClient> client;
  {
    // Not under the lock: their threads may be on the way to kill_postgres().
    const std::lock_guard lock(mutex_);
    proposer = proposer_;
    client = client_;
  }
  if (proposer) proposer->stop();
  if (client) client->stop();
}

void ComputeLife::set_pageservers(const std::vector<HostPort>& pageservers) {
  const std::lock_guard lock(mutex_);
  pageservers_ = pageservers;
  if (client_) client_->set_pageservers(pageservers);
}

HostPort ComputeLife::pageserver() const {
  const std::lock_guard lock(mutex_);
  return client_ ? client_->pageserver() : pageservers_.front();
}

// ---- start

Result<walclient::WalProposer::Elected> ComputeLife::elect() {
  while (true) {
    if (fenced()) return fail(ErrorCode::kFenced, "another compute took the timeline over");
    walclient::WalProposer::Options options;
    options.timeline = spec_.timeline;
    options.pg_version = spec_.pg_version;
    const Heritage known = heritage();
    options.safekeepers = known.wal_service;
    options.earlier = known.terms;
    options.on_fenced = [this](uint64_t newer_term) { on_fenced(newer_term); };
    options.on_commit = [this](Lsn commit_lsn) {
      if (WalShipper* shipper = shipping_.load(std::memory_order_acquire)) shipper->on_commit(commit_lsn);
    };
    auto proposer = std::make_shared<walclient::WalProposer>(std::move(options));
    std::shared_ptr<walclient::WalProposer> earlier;  // ends behind the lock
    {
      const std::lock_guard lock(mutex_);
      if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
      heritage_ = known;
      earlier = std::exchange(proposer_, proposer);
    }
    earlier.reset();
    Result<walclient::WalProposer::Elected> elected = proposer->elect(kElectionPatience);
    if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    if (elected) return elected;
    proposer->stop();  // or else it may win yet, and nobody would know
    const ErrorCode code = elected.error().code;
    if (definite(code) || code == ErrorCode::kFenced) {
      return fail(std::move(elected).error().context("win a term at the safekeepers"));
    }
    std::this_thread::sleep_for(milliseconds(50));
  }
}

Result<wire::BootstrapReply> ComputeLife::bootstrap(const walclient::WalProposer::Elected& elected) {
  {
    const std::lock_guard lock(mutex_);
    if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    client_ = std::make_shared<PageClient>(PageClient::Options{
        .pageservers = pageservers_,
        .timeline = spec_.timeline,
        .term = elected.term,
        .pg_version = spec_.pg_version,
        .on_fenced = [this] { on_fenced(0); },
    });
  }
  Result<wire::BootstrapReply> reply = client_->call<wire::BootstrapReply>(
      wire::BootstrapRequest{0, elected.start_lsn, to_string(elected.donor)});
  if (!reply) return fail(std::move(reply).error().context(fmt::format("get the start of the timeline at {}",
                                                                       to_string(elected.start_lsn))));
  if (reply->lsn != elected.start_lsn || reply->pg_version != static_cast<uint32_t>(spec_.pg_version)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the pageserver starts PostgreSQL {} at {}, wanted {} at {}", reply->pg_version,
                            to_string(reply->lsn), spec_.pg_version, to_string(elected.start_lsn)));
  }
  if (elected.system_id != 0 && reply->system_identifier != elected.system_id) {
    return fail(ErrorCode::kInvalid,
                fmt::format("system identifier {} at the pageserver, {} at the safekeepers: they do not belong together",
                            reply->system_identifier, elected.system_id));
  }
  return reply;
}

Status ComputeLife::make_local_files(const wire::BootstrapReply& bootstrap) {
  const int64_t now = static_cast<int64_t>(::time(nullptr));
  SettingsInput input;
  input.user = spec_.settings;
  HELIUM_ASSIGN(kept_, load_kept_settings("."));
  input.kept = kept_.settings;
  input.pg_version = spec_.pg_version;
  input.pg_address = spec_.pg_address;
  input.is_branch = bootstrap.is_branch;
  HELIUM_ASSIGN(const uint64_t free_bytes, free_disk_bytes("."));
  input.max_wal_bytes = vfs::max_wal_size_for(free_bytes);
  HELIUM_ASSIGN(input.floors.replication_origins, count_replication_origins(bootstrap));
  HELIUM_ASSIGN(const FileNeeds needs, fetch_files(bootstrap.lsn));
  input.floors.prepared_transactions = needs.prepared_transactions;
  input.floors.replication_slots = needs.slots;
  input.floors.logical_decoding = needs.logical;
  HELIUM_ASSIGN(settings_, make_settings(input));
  checkpoint_ = make_start_checkpoint(bootstrap, settings_, now);
  HELIUM_TRY(make_tablespaces(bootstrap));
  HELIUM_TRY(write_data_directory(kPgdata, {bootstrap, checkpoint_, settings_, now}));
  if (needs.wal_from) fetch_wal_for_slots(*needs.wal_from, bootstrap.lsn);
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(bootstrap.control_file, spec_.pg_version));
  cache_->set_auxiliary_key(auxiliary_key(control, spec_.timeline.timeline));
  HELIUM_ASSIGN(pgdata_, open_file(kPgdata, O_RDONLY | O_DIRECTORY));
  HELIUM_ASSIGN(hba_, write_endpoint_hba("."));
  return {};
}

// A few at a time: they may be more than fits into memory.
Result<FileNeeds> ComputeLife::fetch_files(Lsn lsn) {
  BootstrapFiles files(kPgdata);
  Bytes cursor;
  do {
    Result<wire::BootstrapFilesReply> some =
        client_->call<wire::BootstrapFilesReply>(wire::BootstrapFilesRequest{0, lsn, cursor});
    if (!some) return fail(std::move(some).error().context(fmt::format("get the files of the timeline at {}", to_string(lsn))));
    for (const wire::BootstrapPiece& piece : some->pieces) HELIUM_TRY(files.add(piece));
    if (!some->next.empty() && !std::ranges::lexicographical_compare(cursor, some->next))
      return fail(ErrorCode::kCorrupt, "the pageserver does not get on with the timeline's files");
    cursor = std::move(some->next);
  } while (!cursor.empty());
  return files.finish();
}

// Without it the compute serves all but these slots: PostgreSQL refuses to read a segment that is missing or zeros.
void ComputeLife::fetch_wal_for_slots(Lsn from, Lsn start) {
  if (from >= start) return;
  const auto began = std::chrono::steady_clock::now();
  std::vector<walclient::Safekeeper> safekeepers = heritage().wal_service;
  std::ranges::stable_partition(safekeepers, [this](const auto& each) { return each.address == donor_; });
  old_wal_logged_ = began;
  const Result<Lsn> fetched = fetch_old_wal(safekeepers, spec_.timeline, from, start, {
      .pg_wal = std::filesystem::path(kPgdata) / "pg_wal",
      .canceled = [this] { return canceled() || fenced(); },
      .on_progress = [this](uint64_t done, uint64_t all) { note_old_wal(done, all); },
  });
  old_wal_all_ = 0;
  const auto ms = std::chrono::duration_cast<milliseconds>(std::chrono::steady_clock::now() - began).count();
  if (fetched && *fetched > from) {
    log::error("replication slots that need earlier WAL lack it until the next start: make room on the disk, or drop "
               "those whose WAL has expired",
               {{"needed_from", from}, {"from", *fetched}, {"kept_free_bytes", kKeptFreeBytes}});
  } else if (fetched) {
    log::info("replication slots have the WAL that they need", {{"from", from}, {"to", start}, {"ms", ms}});
  } else {
    log::error("replication slots lack WAL until the next start", {{"from", from}, {"error", fetched.error()}});
  }
}

void ComputeLife::note_old_wal(uint64_t done, uint64_t all) {
  old_wal_done_ = done;
  old_wal_all_ = all;
  const auto now = std::chrono::steady_clock::now();
  if (now - old_wal_logged_ < kOldWalLogged) return;
  old_wal_logged_ = now;
  log::info("fetching the WAL that replication slots need", {{"megabytes", done >> 20}, {"of", all >> 20}});
}

// Before the data directory: folders of databases are made through these links.
Status ComputeLife::make_tablespaces(const wire::BootstrapReply& bootstrap) {
  HELIUM_ASSIGN(const auto tablespaces, tablespaces_of(bootstrap));
  for (const Tablespace& tablespace : tablespaces) {
    HELIUM_TRY(cache_->add_tablespace(tablespace.oid, tablespace.location));
  }
  for (const std::string& folder : bootstrap.folders) HELIUM_TRY(cache_->add_folder(folder));
  return {};
}

Status ComputeLife::start_services(const wire::BootstrapReply& bootstrap) {
  for (const wire::SlruSize& slru : bootstrap.slru_segments) {
    HELIUM_TRY(cache_->add_slru_segment(slru.segment, slru.npages));
  }
  source_ = std::make_unique<PageserverSource>(PageserverSource::Options{
      .client = client_.get(),
      .start_lsn = bootstrap.lsn,
      .shipped_lsn = [this] { return shipped_lsn(); },
  });
  if (prewarm_wanted()) source_->prewarm(databases_to_prewarm(bootstrap));
  HELIUM_TRY(cache_->start(source_.get()));

  proposer_->append(bootstrap.lsn, checkpoint_.wal);
  throttle_ = std::make_unique<WalThrottle>(spec_.lag_limits, *client_, *proposer_);
  auto shipper = std::make_unique<WalShipper>(WalShipper::Options{
      .wal_folder = std::filesystem::path(kPgdata) / "pg_wal",
      .start = checkpoint_.end_lsn,
      .pg_version = spec_.pg_version,
      .wait =
          [this](uint64_t after_seq) {
            throttle_->look();
            const vfs::CacheServer::WalSignal signal = cache_->wait_wal(after_seq, kWalWait);
            return WalShipper::Written{signal.seq, signal.written_upto, signal.insert_upto};
          },
      .append =
          [this](Lsn start, ByteView wal) {
            throttle_->pace(wal.size());
            proposer_->append(start, wal);
          },
      .commit_lsn = [this] { return proposer_->commit_lsn(); },
      .publish_flushed = [this](uint64_t seq) { cache_->publish_flushed(seq); },
      .publish_unclear = [this](uint64_t seq) { cache_->publish_unclear(seq); },
      .on_damaged =
          [this](const Error& error) {
            if (canceled()) return;
            log::error("PostgreSQL's WAL cannot be shipped", {{"error", error}});
            on_damaged();
          },
      .on_progress = {},
  });
  {
    const std::lock_guard lock(mutex_);
    shipper_ = std::move(shipper);
  }
  shipping_.store(shipper_.get(), std::memory_order_release);
  shipper_->start();
  return {};
}

Status ComputeLife::make_local_side() {
  HELIUM_TRY(make_empty_folders("."));
  vfs::CacheOptions options;
  options.pgdata_dir = kPgdata;
  options.cache_dir = kCache;
  options.arena_bytes = arena_bytes();
  HELIUM_ASSIGN(auto cache, vfs::CacheServer::create(options));
  const std::lock_guard lock(mutex_);
  cache_ = std::move(cache);
  return {};
}

Status ComputeLife::prepare() {
  const auto began = std::chrono::steady_clock::now();
  const auto since = [&] {
    return std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - began).count();
  };
  // What may fail here comes first: an election ends the compute that has the timeline now.
  HELIUM_TRY(make_local_side());
  phase_ = Phase::kElection;
  HELIUM_ASSIGN(const walclient::WalProposer::Elected elected, elect());
  phase_ = Phase::kBootstrap;
  phases_.elected_ms = since();
  term_ = elected.term;
  start_lsn_ = elected.start_lsn.bytes();
  donor_ = elected.donor;
  log::info("elected", {{"term", elected.term}, {"lsn", elected.start_lsn}, {"donor", to_string(elected.donor)}});
  HELIUM_ASSIGN(wire::BootstrapReply answer, bootstrap(elected));
  phases_.bootstrapped_ms = since();
  phase_ = Phase::kLocal;

  HELIUM_TRY(make_local_files(answer));
  HELIUM_TRY(start_services(answer));
  phases_.prepared_ms = since();
  prepared_ = true;
  if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
  return {};
}

PostgresCommand ComputeLife::command(const std::string& program, int library_fd, int log_fd) {
  PostgresCommand command;
  command.program = program;
  command.arguments = settings_.command_line;
  command.environment = cache_->child_environment();
  command.inherited_fds = cache_->inherited_fds();
  command.inherited_fds.push_back(hba_.get());
  command.arguments.insert(command.arguments.end(), {"-c", fmt::format("hba_file=/proc/self/fd/{}", hba_.get())});
  command.library_fd = library_fd;
  command.pgdata_fd = pgdata_.get();
  command.log_fd = log_fd;
  return command;
}

// ---- state

Lsn ComputeLife::shipped_lsn() const {
  const WalShipper* shipper = shipping_.load(std::memory_order_acquire);
  return shipper != nullptr ? shipper->shipped_lsn() : start_lsn();
}

Lsn ComputeLife::commit_lsn() const {
  const std::lock_guard lock(mutex_);
  return proposer_ ? std::max(proposer_->commit_lsn(), start_lsn()) : start_lsn();
}

std::vector<walclient::WalProposer::SafekeeperState> ComputeLife::safekeepers() const {
  const std::lock_guard lock(mutex_);
  if (!proposer_) return {};
  return proposer_->safekeepers();
}

// Those that the election lacks; after it, of whom it is not known that they hold WAL up to `upto`.
std::string ComputeLife::whom_the_quorum_lacks(std::optional<Lsn> upto) const {
  std::string text;
  for (const auto& each : safekeepers()) {
    if (upto ? each.connected && each.flush_lsn >= *upto : each.error.empty()) continue;
    const std::string why = each.error.empty() ? "it does not answer" : each.error;
    text += fmt::format("{}safekeeper {} at {}: {}", text.empty() ? "" : ", ", each.id, to_string(each.address), why);
  }
  return text;
}

std::vector<StorageWait> ComputeLife::waits() const {
  const std::string pageserver = fmt::format("the pageserver at {}", to_string(this->pageserver()));
  switch (phase_.load()) {
    case Phase::kElection: return {{"a majority of the safekeepers", whom_the_quorum_lacks(std::nullopt), 0}};
    case Phase::kBootstrap: return {{"the start of the timeline", pageserver, 0}};
    case Phase::kLocal: break;
  }
  std::vector<StorageWait> waits;
  if (!prepared_) return waits;
  const Lsn committed = commit_lsn(), shipped = shipped_lsn();
  if (shipped > committed) waits.push_back({"a commit", whom_the_quorum_lacks(shipped), committed.bytes()});
  const PageClient::Metrics pages = client_->metrics();
  if (pages.in_flight > 0) {
    waits.push_back({"a page", pageserver + (client_->connected() ? ": it does not answer" : ": no connection"), pages.answers});
  }
  return waits;
}

ComputeLife::Heritage ComputeLife::heritage() const {
  const std::lock_guard lock(mutex_);
  if (!proposer_) return heritage_;
  Heritage present{.wal_service = {}, .terms = proposer_->terms()};
  for (const auto& state : proposer_->safekeepers()) present.wal_service.push_back({state.id, state.address});
  return present;
}

// ---- end

void ComputeLife::keep_last_files() {
  if (!prepared_ || fenced() || damaged()) return;
  throttle_->lift();
  cache_->wake_wal_waiter();
  shipper_->stop();  // whatever PostgreSQL synced has been shipped
  const Lsn end_of_wal = shipper_->shipped_lsn();
  const Result<LastWal> last =
      build_last_wal(kPgdata, end_of_wal, spec_.pg_version, spec_.timeline.timeline, read_sequences(*cache_));
  if (!last) {
    log::warn("the last state of statistics, slots and sequences is not kept", {{"error", last.error()}});
    return;
  }
  if (last->wal.empty()) return;
  const milliseconds patience = kLastFilesPatience + milliseconds(last->wal.size() / kLastFilesBytesPerMs);
  proposer_->append(end_of_wal, last->wal);
  if (const Status committed = proposer_->wait_commit(last->end, patience); !committed) {
    if (fenced()) return;  // whoever took the timeline over goes on from what was committed
    log::warn("the last state of statistics, slots and sequences may not be kept", {{"error", committed.error()}});
    return;
  }
  log::info("statistics, slots and sequences are kept",
            {{"files", last->files}, {"sequences", last->sequences}, {"lsn", last->end}});
}

void ComputeLife::end() {
  if (ended_) return;
  ended_ = true;
  canceled_ = true;
  kill_postgres();
  if (!end_descendants(kEndSeconds)) log::error("some PostgreSQL processes cannot be killed");
  if (proposer_) proposer_->stop();
  if (throttle_) throttle_->lift();
  if (client_) client_->stop();
  if (cache_) cache_->wake_wal_waiter();
  shipping_.store(nullptr, std::memory_order_release);
  if (shipper_) shipper_->stop();
  if (cache_) cache_->stop();
}

}  // namespace helium::compute
