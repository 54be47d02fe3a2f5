#include "pageserver/layer/testing/schedule.h"

#include <array>
#include <deque>

#include "common/object_store/encryption/test_support.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/remote/fsck.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/testing/toy_database.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/files/version_cache.h"

namespace helium::layer::model {
namespace {

// The expected state of a timeline, as its users see it.
struct Branch {
  enum class State { kExists, kUnknown, kDeleted };
  TimelineId id;
  Branch* ancestor = nullptr;  // the timeline that it was created from
  std::vector<Record> wal;     // the first record marks the start of the timeline
  State state = State::kUnknown;
  Lsn cutoff_lsn;       // the highest cutoff ever requested
  Lsn wal_dropped_lsn;  // the highest remote_consistent_lsn ever reported
  std::vector<LsnAndTime> leases;
  bool is_promoted = false;
};

struct Opened {
  std::shared_ptr<TimelineStore> store;
  std::unique_ptr<ToyReader> reader;
  Lsn last_lsn;
  std::vector<StartedJob> jobs{};
};

struct Pageserver {
  std::shared_ptr<Machine> machine;
  std::string name;
  std::unique_ptr<TenantStore> tenant;
  std::map<TimelineId, Opened> timelines;
  bool is_busy = false;
};

class World {
 public:
  explicit World(const Schedule& schedule)
      : schedule_(schedule), simulation_{std::mt19937_64(schedule.seed), schedule.bug} {
    has_store_ = schedule.no_random_failures || !simulation_.one_in(6);
    options_.scheduler = nullptr;
    // The process-wide cache would have entries from earlier schedules.
    options_.version_cache = std::make_shared<VersionCache>(1 << 30);
    options_.clock = [this] { return now_; };
    options_.random = [this] { return simulation_.random(); };
    options_.extent_bytes = 12 << 10;
    options_.limits = {.level0_files = 1 + simulation_.below(3),
                       .max_deltas = 1 + simulation_.below(3),
                       .partition_bytes = uint64_t{12'000} << simulation_.below(4),
                       .job_bytes = schedule.seed % 4 == 0 ? 500u : 60'000u,  // With 500, timelines count as large.
                       .min_gain_bytes = 100,
                       .max_chain_records = 3 + uint32_t(simulation_.below(9)),
                       .deep_ancestors = 1 + simulation_.below(3),
                       .deep_reads = 64,
                       .remembered_items = schedule.seed % 5 == 0 ? 4096u : 0u};
    if (schedule.seed % 6 < 3 && !simulation_.bug_changes_index())
      options_.inline_index_bytes = schedule.seed % 3 * 300;
    for (Pageserver& server : servers_) {
      server = {std::make_shared<Machine>(simulation_), &server == &servers_[0] ? "a" : "b"};
      server.machine->before_request = [this, &server] {
        if (simulation_.one_in(simulation_.failure_one_in)) take_over(other(server));
      };
    }
  }
  ~World() {
    simulation_.failure_one_in = 0;
    for (Pageserver& server : servers_) stop_pageserver(server);
  }

  Outcome run() {
    take_over(servers_[0]);
    create(servers_[0], nullptr);
    simulation_.operations = 0;
    simulation_.cut_before = schedule_.cut_before;
    simulation_.failure_one_in = schedule_.no_random_failures ? 0 : 60 << simulation_.below(4);
    for (; step_ < schedule_.steps && outcome_.violation.empty(); ++step_) {
      step();
      if (schedule_.is_encrypted && simulation_.one_in(40)) rotate_key();
    }
    outcome_.operations = simulation_.operations;
    if (outcome_.violation.empty()) without_failures([&] { check_end(); });
    outcome_.jobs = options_.counters->jobs;
    outcome_.fetched_bytes = options_.disk_budget->fetched_bytes();
    return outcome_;
  }

 private:
  // --- starting and stopping pageservers ---

  Pageserver& other(Pageserver& server) { return servers_[&server == &servers_[0] ? 1 : 0]; }

  void stop_pageserver(Pageserver& server) {
    server.machine->is_off = true;
    server.tenant.reset();
    server.timelines.clear();
    server.machine->is_off = false;
  }

  void start_pageserver(Pageserver& server) {
    stop_pageserver(server);
    if (simulation_.one_in(2)) server.machine->drop_unsynced();
    server.machine->sees_claims = true;
    StoreOptions options = options_;
    options.disk = server.machine;
    options.block_cache = std::make_shared<BlockCache>(simulation_.one_in(16) ? 0 : 1 << 30);
    if (has_store_) options.remote = std::make_shared<RemoteTenant>(view_of(server.machine), shard_);
    server.tenant = std::make_unique<TenantStore>("", options, server.name);
    without_failures([&] {
      require_ok(server.machine->make_dirs("timelines"));
      require_ok(server.tenant->load());
    });
    sync_open_timelines(server);
  }

  void attach(Pageserver& server, TenantStore::AttachMode take) {
    const bool was_busy = std::exchange(server.is_busy, true);
    if (server.tenant->attach(take) && simulation_.bug == Bug::kNoClaimCheck) server.machine->sees_claims = false;
    sync_open_timelines(server);
    server.is_busy = was_busy;
  }

  void take_over(Pageserver& server) {
    if (server.is_busy) return;
    ++outcome_.takeovers;
    active_ = &server;
    start_pageserver(server);
    attach(server, TenantStore::AttachMode::kTakeOver);
  }

  void sync_open_timelines(Pageserver& server) {
    std::map<TimelineId, Opened> before = std::exchange(server.timelines, {});
    for (const TenantStore::Member& member : server.tenant->members()) {
      if (!member.store) continue;
      Opened& opened = server.timelines[member.id] = std::move(before[member.id]);
      if (opened.store == member.store) continue;
      const auto is_ready = [&server, &branch = branches_[member.id.bytes[0] - 1u]] {
        return ancestors_are_caught_up(server, branch);
      };
      opened = {member.store, std::make_unique<ToyReader>(*member.store, simulation_.bug, is_ready),
                member.store->disk_consistent_lsn()};
      member.store->set_interpreter(opened.reader.get());
      if (simulation_.bug == Bug::kBranchPointNotRetained && before.size() == server.timelines.size() &&
          member.ancestor_id)
        member.store->ancestor()->history().release_branch_point(member.id);
    }
  }

  static bool ancestors_are_caught_up(const Pageserver& server, const Branch& branch) {
    for (auto store = server.timelines.at(branch.id).store; store->ancestor(); store = store->ancestor()) {
      if (server.timelines.at(store->ancestor()->timeline_id()).last_lsn < store->start_lsn()) return false;
    }
    return true;
  }

  bool is_owner(Pageserver& server) {
    return server.tenant->check_attached() &&
           (!has_store_ || server.tenant->remote()->generation() == read_only_tenant().newest_claim()->generation);
  }
  std::shared_ptr<ObjectStore> stored_objects() { return {std::shared_ptr<void>(), &simulation_.objects}; }

  std::shared_ptr<ObjectStore> view_of(std::shared_ptr<ObjectStore> store) const {
    return schedule_.is_encrypted ? std::make_shared<EncryptedStore>(store, test_wrapping_keys) : store;
  }

  void rotate_key() {
    EncryptedStore store(stored_objects(), test_wrapping_keys);
    const std::string tenant = to_string(shard_.tenant);
    const uint64_t version = data_key_version(store.keys().add(tenant).value().id);
    if (simulation_.one_in(2)) return;
    const std::vector<std::string> names = store.keys().list_objects_of(tenant).value();
    for (const std::string& name : names) CHECK(store.rewrite(name).has_value());
    if (simulation_.in_flight.empty()) CHECK(store.keys().retire_before(tenant, version).has_value());
  }

  RemoteTenant read_only_tenant() { return {view_of(stored_objects()), shard_}; }

  // --- steps ---

  void step() {
    now_ += static_cast<UnixSeconds>(simulation_.below(80));
    if (!simulation_.in_flight.empty() && simulation_.one_in(8)) {
      std::swap(simulation_.in_flight[simulation_.below(simulation_.in_flight.size())], simulation_.in_flight.back());
      (void)simulation_.in_flight.back()();
      simulation_.in_flight.pop_back();
    }
    Pageserver& server = has_store_ && simulation_.one_in(5) ? other(*active_) : *active_;
    if (has_store_ && simulation_.one_in(60)) {
      stop_pageserver(server);
      server.machine->lose_disk();
    }
    if (!server.tenant || server.machine->is_off || simulation_.one_in(40)) start_pageserver(server);
    const bool is_lost = has_store_ && server.tenant->remote()->is_lost();
    if (&server == active_ ? is_lost : simulation_.one_in(10)) return take_over(server);
    if (!server.tenant->check_attached() && simulation_.one_in(2))
      return attach(server, TenantStore::AttachMode::kOnlyIfOwner);

    if (schedule_.has_splits && simulation_.one_in(50)) return without_failures([&] { change_to_new_shard(server); });

    Branch& branch = branches_[simulation_.one_in(3) ? 0 : simulation_.below(branches_.size())];
    server.is_busy = true;
    (void)server.tenant->finish_removals();
    if (!server.tenant->check_no_promotion() && simulation_.one_in(3))
      (void)server.tenant->finish_promotions([&] { sync_open_timelines(server); });
    if (server.timelines.contains(branch.id)) act(server, branch, server.timelines.at(branch.id));
    server.is_busy = false;
    if (!server.machine->is_off && simulation_.one_in(2)) without_failures([&] { check(server, branch, false); });
  }

  void act(Pageserver& server, Branch& branch, Opened& opened) {
    TimelineStore& store = *opened.store;
    const uint64_t choice = simulation_.below(100);
    // The store must refuse to run jobs while an ancestor has not reached the branch point.
    for (int i = 0; i < 8 && !ancestors_are_caught_up(server, branch); ++i)
      (void)store.compactor().run_job({Lsn::max(), Lsn::max()});
    if (!opened.jobs.empty() && simulation_.one_in(5)) finish_job(server, branch, opened);
    if (schedule_.has_splits && simulation_.one_in(40)) narrow(store);
    if (choice < 36) {
      for (uint64_t i = simulation_.below(14); i > 0; --i)
        branch.wal.push_back(next_record(branch.wal.back(), simulation_));
      if (ancestors_are_caught_up(server, branch)) ingest(opened, branch);
      if (!simulation_.one_in(4) && !store.writer().freeze_would_wait())
        (void)store.writer().freeze(opened.last_lsn, {});
      if (!simulation_.one_in(6)) (void)store.writer().flush_and_wait();
    } else if (choice < 56) {
      const Lsn upto = simulation_.one_in(4) ? store.disk_consistent_lsn() : Lsn();
      run_jobs(server, branch, opened, {upto, choice % 2 == 0 ? upto : Lsn()});
    } else if (choice < 68) {
      if (!server.tenant->check_gc_allowed()) return;
      branch.cutoff_lsn = std::max(branch.cutoff_lsn, std::min(recent(branch).lsn, store.disk_consistent_lsn()));
      outcome_.cutoffs +=
          store.history()
              .advance_gc_cutoff(branch.cutoff_lsn, simulation_.bug == Bug::kLeaseNotRetained ? INT64_MAX : now_)
              .has_value();
    } else if (choice < 78) {
      // Without an earlier upload, the lease would wait for this one.
      server.machine->before_layer_upload = [&] {
        if (store.remote().remote_consistent_lsn().is_valid() && simulation_.one_in(4)) lease(branch, store);
      };
      (void)store.remote().upload();
      server.machine->before_layer_upload = nullptr;
      branch.wal_dropped_lsn = std::max(branch.wal_dropped_lsn, store.remote().remote_consistent_lsn());
    } else if (choice < 80) {
      store.remote().evict();
    } else if (choice < 82) {
      (void)(choice % 2 == 0 ? store.remote().archive() : store.remote().unarchive());
    } else if (choice < 86) {
      promote(server, branches_[simulation_.below(branches_.size())]);
    } else if (choice < 88) {
      damage(server, store);
    } else if (choice < 91) {
      lease(branch, store);
    } else if (choice < 97) {
      if (branch.state == Branch::State::kExists && branches_.size() < 6) create(server, &branch);
    } else if (server.timelines.size() > 1) {
      remove(server, branch);
    }
  }

  // Narrows a tree to the ownership of the last split. If it has that already, there is another split.
  void narrow(TimelineStore& store) {
    if (store.ownership().striping.count == striping_.count && striping_.count < kShardCountMax) striping_.count *= 2;
    outcome_.narrowings += store.ownership().striping.count < striping_.count;
    if (const Status narrowed = store.narrow(striping_); store.ownership().striping != striping_) require_ok(narrowed);
  }

  // Splits the shard. Both pageservers forget it, and continue with the new shard that copies its timelines.
  void change_to_new_shard(Pageserver& server) {
    if (!has_store_ || striping_.count == kShardCountMax || simulation_.bug_changes_index() || !is_owner(server) ||
        !server.tenant->check_no_promotion())
      return;
    std::vector<TimelineId> ids;
    for (const TenantStore::Member& member : server.tenant->members()) {
      if (!member.store || !member.store->remote().upload()) return;
      ids.push_back(member.id);
    }
    const ShardId source = std::exchange(shard_, {shard_.tenant, shard_.number + striping_.count, 1});
    striping_.count *= 2;
    for (Pageserver& each : servers_) {
      stop_pageserver(each);
      each.machine->lose_disk();
    }
    for (Branch& branch : branches_) branch.leases.clear();  // They are not copied.
    take_over(server);
    for (const TimelineId& id : ids) {
      const auto index = server.tenant->copy_layers(source, id, {shard_.number, striping_},
                                                    std::chrono::steady_clock::time_point::max());
      if (!require_ok(index)) return;
      const auto store = server.tenant->add(*index);
      if (!require_ok(store) || !require_ok((*store)->remote().upload())) return;
    }
    sync_open_timelines(server);
    ++outcome_.new_shards;
  }

  void lease(Branch& branch, TimelineStore& store) {
    const LsnAndTime lease{recent(branch).lsn, now_ + static_cast<UnixSeconds>(simulation_.below(4000))};
    if (store.history().lease(lease)) branch.leases.push_back(lease);
  }

  void run_jobs(Pageserver& server, const Branch& branch, Opened& opened, const CompactionRequest& request) {
    Compactor& compactor = opened.store->compactor();
    for (uint64_t i = 1 + simulation_.below(12); i > 0; --i) {
      if (schedule_.seed % 7 > 1 && simulation_.one_in(3)) {
        if (std::optional<StartedJob> job = compactor.start_job(request)) opened.jobs.push_back(std::move(*job));
      } else if (const Result<bool> ran_job = compactor.run_job(request); !ran_job.value_or(true)) {
        if (opened.jobs.empty()) return without_failures([&] { check_nothing_is_due(opened); });
        finish_job(server, branch, opened);
      }
    }
  }

  void finish_job(Pageserver& server, const Branch& branch, Opened& opened) {
    std::swap(opened.jobs[simulation_.below(opened.jobs.size())], opened.jobs.back());
    outcome_.overtaken_jobs +=
        opened.jobs.back().map->index.layout.partitions != opened.store->index()->layout.partitions;
    const Status finished = opened.store->compactor().finish_job(opened.jobs.back());
    if (!finished && finished.error().message.contains("waiting for its ancestor")) return;
    opened.jobs.pop_back();
    if (finished || !is_owner(server) || branch.state != Branch::State::kExists) return;
    if (finished.error().code == ErrorCode::kLsnTooOld || finished.error().message.contains("invalid layer layout"))
      require_ok(finished);
  }

  // Compares the store's picker, which follows changes, with one that examines everything.
  void check_nothing_is_due(const Opened& opened) {
    const std::shared_ptr<const TimelineIndex> index = opened.store->index();
    const Result<LiveBlocks> live = opened.reader->live_blocks(KeyRange::all(), index->compacted_lsn());
    if (const auto job = CompactionPicker().pick({*index,
                                                  options_.limits,
                                                  {},
                                                  {},
                                                  [&] { return live ? &*live : nullptr; },
                                                  0,
                                                  {},
                                                  {},
                                                  opened.store->ownership()}))
      report_violation(std::string("the picker has overlooked a job of kind ") + to_string(job->kind));
  }

  const Record& recent(const Branch& branch) {
    return branch.wal[branch.wal.size() - 1 - simulation_.below(std::min<size_t>(branch.wal.size(), 20))];
  }

  void ingest(Opened& opened, const Branch& branch) {
    for (const Record& record : branch.wal) {
      if (record.lsn > opened.last_lsn) require_ok(record.write_to(*opened.store));
    }
    opened.last_lsn = branch.wal.back().lsn;
  }

  // Damages the local copy of a layer that is also in the object store.
  void damage(Pageserver& server, TimelineStore& store) {
    const std::vector<LayerDesc> layers = store.index()->layout.layers();
    if (!has_store_ || layers.empty() || !store.remote().upload()) return;
    server.machine->flip_a_bit("timelines/" + to_string(store.timeline_id()) + "/layers/" +
                               layer_name(layers[simulation_.below(layers.size())]));
  }

  void create(Pageserver& server, Branch* ancestor) {
    Record first = ancestor ? recent(*ancestor) : Record{Lsn(1000)};
    const Branch* owner = ancestor;
    if (ancestor && ancestor->ancestor && simulation_.one_in(3) &&
        ancestor->wal[0].lsn > ancestor->ancestor->wal[0].lsn) {
      // Simulate a branch point that was rounded down to before the ancestor's own start. That LSN belongs to the
      // ancestor's ancestor.
      owner = ancestor->ancestor;
      first = *std::prev(std::ranges::find(owner->wal, ancestor->wal[0].lsn, &Record::lsn));
    }
    Branch& branch = branches_.emplace_back(Branch{{{uint8_t(branches_.size() + 1)}}, ancestor, {first}});
    const Lsn lsn = branch.wal[0].lsn;
    const auto created = server.tenant->create(
        {branch.id, lsn, ancestor ? server.timelines.at(ancestor->id).store : nullptr, lsn, {}, options_});
    if (created)
      branch.state = Branch::State::kExists;
    else if (created.error().code == ErrorCode::kLsnTooOld && lsn >= owner->cutoff_lsn &&
             (owner == ancestor || !may_have_promoted_))
      require_ok(created);
    sync_open_timelines(server);
  }

  // Promotes a branch. It often deletes the former ancestor afterwards, which is the purpose of a promotion.
  void promote(Pageserver& server, Branch& branch) {
    if (!server.timelines.contains(branch.id) || branch.state != Branch::State::kExists) return;
    const std::shared_ptr<TimelineStore> ancestor = server.timelines.at(branch.id).store->ancestor();
    if (!ancestor) return;
    if (!ancestor->writer().freeze_would_wait())
      (void)ancestor->writer().freeze(server.timelines.at(ancestor->timeline_id()).last_lsn, {});
    (void)ancestor->writer().flush_and_wait();
    may_have_promoted_ = true;
    if (server.tenant->promote(branch.id, [&] { sync_open_timelines(server); })) {
      branch.is_promoted = true;
      ++outcome_.promotions;
    }
    Branch& former = branches_[ancestor->timeline_id().bytes[0] - 1u];
    if (server.timelines.contains(former.id) && simulation_.one_in(3)) remove(server, former);
  }

  void remove(Pageserver& server, Branch& branch) {
    const bool has_branches =
        std::ranges::count(server.tenant->members(), branch.id, &TenantStore::Member::ancestor_id) > 0;
    if (!has_branches && branch.state == Branch::State::kExists) branch.state = Branch::State::kUnknown;
    if (server.tenant->remove(branch.id) && server.tenant->finish_removals()) {
      if (has_branches) report_violation("a timeline with branches was deleted");
      branch.state = Branch::State::kDeleted;
      ++outcome_.deletions;
    }
    sync_open_timelines(server);
  }

  // --- checks ---

  void without_failures(const std::function<void()>& work) {
    const uint64_t error = std::exchange(simulation_.failure_one_in, 0),
                   cut = std::exchange(simulation_.cut_before, UINT64_MAX), operations = simulation_.operations;
    work();
    simulation_.failure_one_in = error;
    simulation_.cut_before = cut;
    simulation_.operations = operations;
  }
  void report_violation(const std::string& what) {
    if (outcome_.violation.empty()) outcome_.violation = "step " + std::to_string(step_) + ": " + what;
  }
  template <typename T>
  bool require_ok(const Result<T>& result) {
    if (!result) report_violation(result.error().message);
    return result.has_value();
  }

  bool is_expected(const Database& read, Database expected) const {
    for (const auto& [key, relation] : read) {
      std::vector<uint64_t>& pages = expected[key].pages;
      for (uint32_t block = 0; block < std::min(pages.size(), relation.pages.size()); ++block)
        if (relation.pages[block] == kForeign && striping_.owner_of(key.rel(), block) != shard_.number)
          pages[block] = kForeign;
    }
    return read == expected;
  }

  void check_no_foreign_key(const TimelineStore& store, Lsn at) {
    const Status scanned = store.reader().scan_latest(KeyRange::all(), at, [&](const Key& key, const Version&) {
      return require_ok(check_owned(store.ownership(), key));
    });
    if (!scanned && scanned.error().code != ErrorCode::kLsnTooOld) require_ok(scanned);
  }

  void check(Pageserver& server, const Branch& branch, bool thoroughly) {
    const std::string name = "timeline " + std::to_string(branch.id.bytes[0]) + " at " + server.name;
    const bool owns = is_owner(server), must_read = owns && branch.state == Branch::State::kExists;
    const auto opened = server.timelines.find(branch.id);
    if (opened == server.timelines.end()) {
      const auto has_failed = [](const TenantStore::Member& member) {
        return member.broken_reason.contains("injected transient failure");
      };
      if (must_read && std::ranges::none_of(server.tenant->members(), has_failed))
        report_violation(name + " is missing");
      return;
    }
    if (owns && branch.state == Branch::State::kDeleted) report_violation(name + " exists again after its deletion");
    if (must_read && opened->second.store->disk_consistent_lsn() < branch.wal_dropped_lsn)
      report_violation(name + " needs WAL that was dropped");
    if (must_read && branch.is_promoted && opened->second.store->ancestor())
      report_violation(name + " has an ancestor again");
    if (!ancestors_are_caught_up(server, branch)) return;
    const auto read_at = [&](const Record& record, bool must_be_retained) {
      const Result<Database> read = opened->second.reader->read_all(record.lsn, [&] {
        if (!schedule_.has_splits || step_ == schedule_.steps || !simulation_.one_in(1000)) return;
        narrow(*opened->second.store);
        for (uint64_t i = simulation_.below(8); i > 0; --i) (void)opened->second.store->compactor().run_job({});
      });
      if (read && thoroughly && schedule_.has_splits) check_no_foreign_key(*opened->second.store, record.lsn);
      outcome_.reads += read.has_value();
      if (read && !is_expected(*read, record.after)) report_violation(name + " is wrong at " + to_string(record.lsn));
      if (!read && must_read && (must_be_retained || read.error().code != ErrorCode::kLsnTooOld))
        report_violation(name + ": " + read.error().message);
    };
    // Check the history that a promoted branch took over. It must be readable from the cutoff that the branch reports.
    const Lsn cutoff_lsn = opened->second.store->gc_cutoff_lsn();
    Lsn before = branch.wal[0].lsn;
    for (const Branch* above = branch.ancestor; above && !opened->second.store->ancestor(); above = above->ancestor) {
      for (const Record& record : above->wal) {
        if (record.lsn < before && (record.lsn == cutoff_lsn || simulation_.one_in(above->wal.size())))
          read_at(record, record.lsn >= cutoff_lsn);
      }
      before = std::min(before, above->wal[0].lsn);
    }
    for (const Record& record : branch.wal) {
      const bool is_leased = std::ranges::any_of(
          branch.leases, [&](const LsnAndTime& lease) { return lease.lsn == record.lsn && lease.time >= now_; });
      const bool must_be_retained = record.lsn >= branch.cutoff_lsn || is_leased;
      const bool is_edge = record.lsn == branch.cutoff_lsn || record.lsn == opened->second.last_lsn || is_leased;
      if (record.lsn <= opened->second.last_lsn &&
          simulation_.one_in(thoroughly ? (is_edge ? 1 : 8) : (is_edge ? 2 : branch.wal.size())))
        read_at(record, must_be_retained);
    }
  }

  void flush_compact_and_upload(Pageserver& server, const Branch& branch) {
    Opened& opened = server.timelines.at(branch.id);
    TimelineStore& store = *opened.store;
    ingest(opened, branch);
    require_ok(store.writer().freeze(opened.last_lsn, {}));
    require_ok(store.writer().flush_and_wait());
    int jobs = 0;
    while (store.stats().unfiltered_bytes > 0) {
      if (!require_ok(store.compactor().run_job({})) || ++jobs > 500) return report_violation("foreign keys remain");
    }
    if (store.index()->is_archived()) require_ok(store.remote().unarchive());
    for (Result<bool> more = true; require_ok(more) && *more; more = store.compactor().run_job({})) {
      if (++jobs > 500) return report_violation("compaction does not terminate");
    }
    require_ok(store.remote().upload());
    const Layout layout = store.index()->layout;
    uint64_t weight = 0;
    for (const KeyPartition& partition : layout.partitions) weight += data_weight(partition);
    const auto is_deep = [&](const KeyPartition& partition) {
      return partition.top_deltas() > allowed_deltas(weight, options_.limits);
    };
    if (layout.level0.size() >= options_.limits.level0_files || std::ranges::any_of(layout.partitions, is_deep))
      report_violation("too many files for a read");
    if (server.machine->list_dir("timelines/" + to_string(branch.id) + "/layers")->size() > layout.layers().size())
      report_violation("the disk has unreferenced layer files");
  }

  void check_end() {
    for (const auto& effect : std::exchange(simulation_.in_flight, {})) (void)effect();
    Pageserver& server = *active_;
    take_over(server);
    now_ += kHandoverPeriod;
    for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
      if (branch->state == Branch::State::kUnknown && !server.timelines.contains(branch->id))
        (void)server.tenant->remove(branch->id);
    }
    require_ok(server.tenant->finish_promotions([&] { sync_open_timelines(server); }));
    for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
      if (branch->state == Branch::State::kUnknown) (void)server.tenant->remove(branch->id);
    }
    require_ok(server.tenant->finish_removals());
    sync_open_timelines(server);
    for (const Branch& branch : branches_) check(server, branch, false);
    for (const TenantStore::Member& member : server.tenant->members()) {
      if (member.store) flush_compact_and_upload(server, branches_[member.id.bytes[0] - 1u]);
    }
    if (has_store_) {
      stop_pageserver(server);
      server.machine->lose_disk();
      take_over(server);
      const FsckReport report = *fsck(read_only_tenant());
      for (const std::string& problem : report.problems) report_violation(problem);
      if (report.unreferenced_layers > 0) report_violation("the object store has unreferenced layers");
    }
    if (!is_owner(server)) report_violation("the tenant cannot be attached");
    for (const Branch& branch : branches_) check(server, branch, true);
  }

  static constexpr uint32_t kShardCountMax = 4;  // With more shards, too few of the toy database's pages would remain.

  const Schedule schedule_;
  ShardId shard_ = TenantId();
  pg::Striping striping_{1, 1};  // that of the last split
  Simulation simulation_;
  StoreOptions options_ = StoreOptions::defaults();
  bool has_store_ = true, may_have_promoted_ = false;
  UnixSeconds now_ = 1'000'000;
  int step_ = 0;
  std::deque<Branch> branches_;
  std::array<Pageserver, 2> servers_;
  Pageserver* active_ = nullptr;  // the pageserver that was last asked to take the tenant
  Outcome outcome_;
};

}  // namespace

Outcome run_schedule(const Schedule& schedule) { return World(schedule).run(); }

}  // namespace helium::layer::model
