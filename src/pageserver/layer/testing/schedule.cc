#include "pageserver/layer/testing/schedule.h"

#include <array>
#include <deque>

#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/remote/fsck.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/testing/toy_database.h"
#include "pageserver/layer/tenant_store.h"
#include "pageserver/layer/files/version_cache.h"

namespace helium::layer::model {
namespace {

// The expected state of a timeline, as its users see it.
struct Branch {
  enum class State { kThere, kInDoubt, kDeleted };
  TimelineId id;
  Branch* ancestor = nullptr;  // the timeline that it was created from
  std::vector<Record> wal;  // the first record marks the start of the timeline
  State state = State::kInDoubt;
  Lsn cutoff_lsn;       // the highest cutoff ever requested
  Lsn wal_dropped_lsn;  // the highest remote_consistent_lsn ever reported
  std::vector<LsnAndTime> leases;
  bool is_promoted = false;
};

struct Opened {
  std::shared_ptr<TimelineStore> store;
  std::unique_ptr<ToyReader> reader;
  Lsn last_lsn;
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
  explicit World(const Schedule& schedule) : schedule_(schedule), fate_{std::mt19937_64(schedule.seed), schedule.bug} {
    has_store_ = schedule.is_calm || !fate_.one_in(6);
    options_.scheduler = nullptr;
    // The process-wide cache would have entries from earlier schedules.
    options_.versions = std::make_shared<VersionCache>(1 << 30);
    options_.clock = [this] { return now_; };
    options_.random = [this] { return fate_.random(); };
    options_.extent_bytes = 12 << 10;
    options_.limits = {.level0_files = 1 + fate_.below(3),
                       .deltas = 1 + fate_.below(3),
                       .column_bytes = uint64_t{12'000} << fate_.below(4),
                       .job_bytes = 60'000,
                       .gain_bytes = 100,
                       .chain_records = 3 + uint32_t(fate_.below(9)),
                       .deep_ancestors = 1 + fate_.below(3),
                       .deep_reads = 64};
    for (Pageserver& server : servers_) {
      server = {std::make_shared<Machine>(fate_), &server == &servers_[0] ? "a" : "b"};
      server.machine->meanwhile = [this, &server] {
        if (fate_.one_in(fate_.trouble_one_in)) take_over(other(server));
      };
    }
  }
  ~World() {
    fate_.trouble_one_in = 0;
    for (Pageserver& server : servers_) end_life(server);
  }

  Outcome run() {
    take_over(servers_[0]);
    create(servers_[0], nullptr);
    fate_.operations = 0;
    fate_.cut_before = schedule_.cut_before;
    fate_.trouble_one_in = schedule_.is_calm ? 0 : 60 << fate_.below(4);
    for (; step_ < schedule_.steps && outcome_.violation.empty(); ++step_) step();
    outcome_.operations = fate_.operations;
    if (outcome_.violation.empty()) calmly([&] { check_end(); });
    outcome_.jobs = options_.counters->jobs;
    outcome_.fetched_bytes = options_.budget->fetched_bytes();
    return outcome_;
  }

 private:
  // --- starting and stopping pageservers ---

  Pageserver& other(Pageserver& server) { return servers_[&server == &servers_[0] ? 1 : 0]; }

  void end_life(Pageserver& server) {
    server.machine->is_off = true;
    server.tenant.reset();
    server.timelines.clear();
    server.machine->is_off = false;
  }

  void begin_life(Pageserver& server) {
    end_life(server);
    if (fate_.one_in(2)) server.machine->forget_unsynced();
    server.machine->sees_claims = true;
    StoreOptions options = options_;
    options.disk = server.machine;
    options.cache = std::make_shared<BlockCache>(fate_.one_in(16) ? 0 : 1 << 30);
    if (has_store_) options.remote = std::make_shared<RemoteTenant>(server.machine, TenantId());
    server.tenant = std::make_unique<TenantStore>("", options, server.name);
    calmly([&] {
      demand(server.machine->make_folders("timelines"));
      demand(server.tenant->load());
    });
    follow_members(server);
  }

  void attach(Pageserver& server, TenantStore::Take take) {
    const bool was_busy = std::exchange(server.is_busy, true);
    if (server.tenant->attach(take) && fate_.bug == Bug::kNoLook) server.machine->sees_claims = false;
    follow_members(server);
    server.is_busy = was_busy;
  }

  void take_over(Pageserver& server) {
    if (server.is_busy) return;
    ++outcome_.takeovers;
    active_ = &server;
    begin_life(server);
    attach(server, TenantStore::Take::kFromAnybody);
  }

  void follow_members(Pageserver& server) {
    std::map<TimelineId, Opened> before = std::exchange(server.timelines, {});
    for (const TenantStore::Member& member : server.tenant->members()) {
      if (!member.store) continue;
      Opened& opened = server.timelines[member.id] = std::move(before[member.id]);
      if (opened.store == member.store) continue;
      const auto is_ready = [&server, &branch = branches_[member.id.bytes[0] - 1u]] { return inherits_all(server, branch); };
      opened = {member.store, std::make_unique<ToyReader>(*member.store, fate_.bug, is_ready), member.store->disk_consistent_lsn()};
      member.store->set_interpreter(opened.reader.get());
      if (fate_.bug == Bug::kForgottenPoint && before.size() == server.timelines.size() && member.ancestor_id)
        member.store->ancestor()->history().release(member.id);
    }
  }

  static bool inherits_all(const Pageserver& server, const Branch& branch) {
    for (auto store = server.timelines.at(branch.id).store; store->ancestor(); store = store->ancestor()) {
      if (server.timelines.at(store->ancestor()->timeline_id()).last_lsn < store->start_lsn()) return false;
    }
    return true;
  }

  bool is_owner(Pageserver& server) {
    return server.tenant->check_attached() &&
           (!has_store_ || server.tenant->remote()->generation() == spectator().newest_claim()->generation);
  }
  RemoteTenant spectator() { return {std::shared_ptr<ObjectStore>(std::shared_ptr<void>(), &fate_.objects), TenantId()}; }

  // --- steps ---

  void step() {
    now_ += static_cast<UnixSeconds>(fate_.below(80));
    if (!fate_.late.empty() && fate_.one_in(8)) {
      std::swap(fate_.late[fate_.below(fate_.late.size())], fate_.late.back());
      (void)fate_.late.back()();
      fate_.late.pop_back();
    }
    Pageserver& server = has_store_ && fate_.one_in(5) ? other(*active_) : *active_;
    if (has_store_ && fate_.one_in(60)) {
      end_life(server);
      server.machine->lose_disk();
    }
    if (!server.tenant || server.machine->is_off || fate_.one_in(40)) begin_life(server);
    const bool is_lost = has_store_ && server.tenant->remote()->is_lost();
    if (&server == active_ ? is_lost : fate_.one_in(10)) return take_over(server);
    if (!server.tenant->check_attached() && fate_.one_in(2)) return attach(server, TenantStore::Take::kIfOurs);

    Branch& branch = branches_[fate_.one_in(3) ? 0 : fate_.below(branches_.size())];
    server.is_busy = true;
    (void)server.tenant->finish_removals();
    if (!server.tenant->check_no_promotion() && fate_.one_in(3))
      (void)server.tenant->finish_promotions([&] { follow_members(server); });
    if (server.timelines.contains(branch.id)) act(server, branch, server.timelines.at(branch.id));
    server.is_busy = false;
    if (!server.machine->is_off && fate_.one_in(2)) calmly([&] { check(server, branch, false); });
  }

  void act(Pageserver& server, Branch& branch, Opened& opened) {
    TimelineStore& store = *opened.store;
    const uint64_t dice = fate_.below(100);
    // the store must refuse this
    for (int i = 0; i < 8 && !inherits_all(server, branch); ++i) (void)store.compactor().run_job({Lsn::max(), Lsn::max()});
    if (dice < 36) {
      for (uint64_t i = fate_.below(14); i > 0; --i) branch.wal.push_back(next_record(branch.wal.back(), fate_));
      if (inherits_all(server, branch)) ingest(opened, branch);
      if (!fate_.one_in(4) && !store.writer().freeze_would_wait()) (void)store.writer().freeze(opened.last_lsn, {});
      if (!fate_.one_in(6)) (void)store.writer().flush_and_wait();
    } else if (dice < 56) {
      const Lsn upto = fate_.one_in(4) ? store.disk_consistent_lsn() : Lsn();
      for (uint64_t i = 1 + fate_.below(8); i > 0 && store.compactor().run_job({upto, dice % 2 == 0 ? upto : Lsn()}).value_or(false);) --i;
    } else if (dice < 68) {
      if (!server.tenant->check_may_forget()) return;
      branch.cutoff_lsn = std::max(branch.cutoff_lsn, std::min(recent(branch).lsn, store.disk_consistent_lsn()));
      outcome_.cutoffs += store.history().forget_before(branch.cutoff_lsn, fate_.bug == Bug::kForgottenLease ? INT64_MAX : now_).has_value();
    } else if (dice < 78) {
      (void)store.remote().upload();
      branch.wal_dropped_lsn = std::max(branch.wal_dropped_lsn, store.remote().remote_consistent_lsn());
    } else if (dice < 80) {
      store.remote().evict();
    } else if (dice < 82) {
      (void)(dice % 2 == 0 ? store.remote().archive() : store.remote().unarchive());
    } else if (dice < 86) {
      promote(server, branches_[fate_.below(branches_.size())]);
    } else if (dice < 88) {
      damage(server, store);
    } else if (dice < 91) {
      const LsnAndTime lease{recent(branch).lsn, now_ + static_cast<UnixSeconds>(fate_.below(4000))};
      if (store.history().lease(lease)) branch.leases.push_back(lease);
    } else if (dice < 97) {
      if (branch.state == Branch::State::kThere && branches_.size() < 6) create(server, &branch);
    } else if (server.timelines.size() > 1) {
      remove(server, branch);
    }
  }

  const Record& recent(const Branch& branch) {
    return branch.wal[branch.wal.size() - 1 - fate_.below(std::min<size_t>(branch.wal.size(), 20))];
  }

  void ingest(Opened& opened, const Branch& branch) {
    for (const Record& record : branch.wal) {
      if (record.lsn > opened.last_lsn) demand(record.write_to(*opened.store));
    }
    opened.last_lsn = branch.wal.back().lsn;
  }

  // Damages the local copy of a layer that is also in the object store.
  void damage(Pageserver& server, TimelineStore& store) {
    const std::vector<LayerDesc> layers = store.index()->layout.layers();
    if (!has_store_ || layers.empty() || !store.remote().upload()) return;
    server.machine->flip_a_bit("timelines/" + to_string(store.timeline_id()) + "/layers/" +
                               layer_name(layers[fate_.below(layers.size())]));
  }

  void create(Pageserver& server, Branch* ancestor) {
    Record first = ancestor ? recent(*ancestor) : Record{Lsn(1000)};
    const Branch* owner = ancestor;
    if (ancestor && ancestor->ancestor && fate_.one_in(3) && ancestor->wal[0].lsn > ancestor->ancestor->wal[0].lsn) {
      owner = ancestor->ancestor;  // simulates a branch point rounded down into the ancestor's inherited history
      first = *std::prev(std::ranges::find(owner->wal, ancestor->wal[0].lsn, &Record::lsn));
    }
    Branch& branch = branches_.emplace_back(Branch{{{uint8_t(branches_.size() + 1)}}, ancestor, {first}});
    const Lsn lsn = branch.wal[0].lsn;
    const auto made =
        server.tenant->create({branch.id, lsn, ancestor ? server.timelines.at(ancestor->id).store : nullptr, lsn, {}, options_});
    if (made) branch.state = Branch::State::kThere;
    else if (made.error().code == ErrorCode::kLsnTooOld && lsn >= owner->cutoff_lsn && (owner == ancestor || !may_have_promoted_))
      demand(made);
    follow_members(server);
  }

  // Promotes a branch. It often deletes the former ancestor afterwards, which is the purpose of a promotion.
  void promote(Pageserver& server, Branch& branch) {
    if (!server.timelines.contains(branch.id) || branch.state != Branch::State::kThere) return;
    const std::shared_ptr<TimelineStore> ancestor = server.timelines.at(branch.id).store->ancestor();
    if (!ancestor) return;
    if (!ancestor->writer().freeze_would_wait()) (void)ancestor->writer().freeze(server.timelines.at(ancestor->timeline_id()).last_lsn, {});
    (void)ancestor->writer().flush_and_wait();
    may_have_promoted_ = true;
    if (server.tenant->promote(branch.id, [&] { follow_members(server); })) {
      branch.is_promoted = true;
      ++outcome_.promotions;
    }
    Branch& former = branches_[ancestor->timeline_id().bytes[0] - 1u];
    if (server.timelines.contains(former.id) && fate_.one_in(3)) remove(server, former);
  }

  void remove(Pageserver& server, Branch& branch) {
    const bool has_branches = std::ranges::count(server.tenant->members(), branch.id, &TenantStore::Member::ancestor_id) > 0;
    if (!has_branches && branch.state == Branch::State::kThere) branch.state = Branch::State::kInDoubt;
    if (server.tenant->remove(branch.id) && server.tenant->finish_removals()) {
      if (has_branches) violate("a timeline with branches was deleted");
      branch.state = Branch::State::kDeleted;
      ++outcome_.deletions;
    }
    follow_members(server);
  }

  // --- checks ---

  void calmly(const std::function<void()>& work) {
    const uint64_t trouble = std::exchange(fate_.trouble_one_in, 0), cut = std::exchange(fate_.cut_before, UINT64_MAX),
                   operations = fate_.operations;
    work();
    fate_.trouble_one_in = trouble;
    fate_.cut_before = cut;
    fate_.operations = operations;
  }
  void violate(const std::string& what) {
    if (outcome_.violation.empty()) outcome_.violation = "step " + std::to_string(step_) + ": " + what;
  }
  template <typename T>
  bool demand(const Result<T>& result) {
    if (!result) violate(result.error().message);
    return result.has_value();
  }

  void check(Pageserver& server, const Branch& branch, bool thoroughly) {
    const std::string name = "timeline " + std::to_string(branch.id.bytes[0]) + " at " + server.name;
    const bool owns = is_owner(server), must_read = owns && branch.state == Branch::State::kThere;
    const auto opened = server.timelines.find(branch.id);
    if (opened == server.timelines.end()) {
      const auto has_failed = [](const TenantStore::Member& member) { return member.broken.contains("injected transient failure"); };
      if (must_read && std::ranges::none_of(server.tenant->members(), has_failed)) violate(name + " is missing");
      return;
    }
    if (owns && branch.state == Branch::State::kDeleted) violate(name + " exists again after its deletion");
    if (must_read && opened->second.store->disk_consistent_lsn() < branch.wal_dropped_lsn)
      violate(name + " needs WAL that was dropped");
    if (must_read && branch.is_promoted && opened->second.store->ancestor()) violate(name + " has an ancestor again");
    if (!inherits_all(server, branch)) return;
    const auto read_at = [&](const Record& record, bool is_promised) {
      const Result<Database> read = opened->second.reader->read_all(record.lsn);
      outcome_.reads += read.has_value();
      if (read && *read != record.after) violate(name + " is wrong at " + to_string(record.lsn));
      if (!read && must_read && (is_promised || read.error().code != ErrorCode::kLsnTooOld))
        violate(name + ": " + read.error().message);
    };
    // Check the history that a promoted branch took over. It must be readable from the cutoff that the branch reports.
    const Lsn cutoff_lsn = opened->second.store->gc_cutoff_lsn();
    Lsn before = branch.wal[0].lsn;
    for (const Branch* above = branch.ancestor; above && !opened->second.store->ancestor(); above = above->ancestor) {
      for (const Record& record : above->wal) {
        if (record.lsn < before && (record.lsn == cutoff_lsn || fate_.one_in(above->wal.size())))
          read_at(record, record.lsn >= cutoff_lsn);
      }
      before = std::min(before, above->wal[0].lsn);
    }
    for (const Record& record : branch.wal) {
      const bool is_leased = std::ranges::any_of(
          branch.leases, [&](const LsnAndTime& lease) { return lease.lsn == record.lsn && lease.time >= now_; });
      const bool is_promised = record.lsn >= branch.cutoff_lsn || is_leased;
      const bool is_edge = record.lsn == branch.cutoff_lsn || record.lsn == opened->second.last_lsn || is_leased;
      if (record.lsn <= opened->second.last_lsn && fate_.one_in(thoroughly ? (is_edge ? 1 : 8) : (is_edge ? 2 : branch.wal.size())))
        read_at(record, is_promised);
    }
  }

  void settle(Pageserver& server, const Branch& branch) {
    Opened& opened = server.timelines.at(branch.id);
    TimelineStore& store = *opened.store;
    ingest(opened, branch);
    demand(store.writer().freeze(opened.last_lsn, {}));
    demand(store.writer().flush_and_wait());
    if (store.index()->is_archived()) demand(store.remote().unarchive());
    int jobs = 0;
    for (Result<bool> more = true; demand(more) && *more; more = store.compactor().run_job({})) {
      if (++jobs > 500) return violate("compaction does not terminate");
    }
    demand(store.remote().upload());
    const Layout layout = store.index()->layout;
    const auto is_deep = [&](const Column& column) { return column.top_deltas() > options_.limits.deltas; };
    if (layout.level0.size() >= options_.limits.level0_files || std::ranges::any_of(layout.columns, is_deep))
      violate("too many files for a read");
    if (server.machine->list_folder("timelines/" + to_string(branch.id) + "/layers")->size() > layout.layers().size())
      violate("the disk has unreferenced layer files");
  }

  void check_end() {
    for (const auto& effect : std::exchange(fate_.late, {})) (void)effect();
    Pageserver& server = *active_;
    take_over(server);
    now_ += kLeasePeriod;
    for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
      if (branch->state == Branch::State::kInDoubt && !server.timelines.contains(branch->id))
        (void)server.tenant->remove(branch->id);
    }
    demand(server.tenant->finish_promotions([&] { follow_members(server); }));
    for (auto branch = branches_.rbegin(); branch != branches_.rend(); ++branch) {
      if (branch->state == Branch::State::kInDoubt) (void)server.tenant->remove(branch->id);
    }
    demand(server.tenant->finish_removals());
    follow_members(server);
    for (const Branch& branch : branches_) check(server, branch, false);
    for (const TenantStore::Member& member : server.tenant->members()) {
      if (member.store) settle(server, branches_[member.id.bytes[0] - 1u]);
    }
    if (has_store_) {
      end_life(server);
      server.machine->lose_disk();
      take_over(server);
      const FsckReport report = *fsck(spectator());
      for (const std::string& problem : report.problems) violate(problem);
      if (report.unnamed_layers > 0) violate("the object store has unreferenced layers");
    }
    if (!is_owner(server)) violate("the tenant cannot be attached");
    for (const Branch& branch : branches_) check(server, branch, true);
  }

  const Schedule schedule_;
  Fate fate_;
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
