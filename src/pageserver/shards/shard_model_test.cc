// Goal: the invariants in docs/internals/shards.md hold through splits, promotions, garbage collection and failovers.
// Method: real shards without background threads take random steps. Updates are lost or arrive late, and the object
// store fails. The model knows each page at each commit, and removes WAL as soon as a shard permits it.

#include <gtest/gtest.h>

#include <random>
#include <future>

#include "common/base/log.h"
#include "common/base/testing/sanitized.h"
#include "common/object_store/memory_store.h"
#include "pageserver/format.h"
#include "pageserver/ingest/cluster_image.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/tenant/tenant.h"
#include "pageserver/testing/hand_made.h"
#include "pageserver/layer/testing/test_support.h"

namespace helium::pageserver {
namespace {

class ShardModel {
 public:
  ShardModel(uint64_t seed, ShardBug bug) : random_(seed), bug_(bug) {
    log::set_level(log::Level::kError);
    store_->before = [this](auto, auto) { return fault(store_faults_); };
    store_->after_put = [this](auto) { return fault(store_faults_); };
  }
  ~ShardModel() { log::set_level(log::Level::kInfo); }

  // Returns the first violation, or "".
  std::string run(std::map<std::string, int>& successes) try {
    CHECK(store_->put(wal_prefix(tenant_) + "segment", {}, PutMode::kReplace));
    start_shard(tenant_, /*keeps_disk=*/false);
    CHECK(first().change_config(R"({"pitr_interval_seconds": 0})") && create_root());
    for (int i = 0; i < 200; ++i) {
      ++now_;
      store_faults_ = pick(8) == 0 ? 6 : 0;
      network_faults_ = pick(3) == 0 ? 2 : 0;
      const auto [name, status] = step();
      successes[name] += status.has_value();
      trace_ += fmt::format("{} {} {}\n", i, name, status ? "" : status.error().message);
      store_faults_ = network_faults_ = 0;
      repair();
      check_wal_rules();
      if (i % 8 == 0) check_pages(/*must_be_readable=*/false);
    }
    for (int round = 0; round < 6; ++round) (void)catch_up();
    for (const ShardStatus& each : ShardsStatus(*first().shards_status()).shards)
      require(each.error.empty(), each.error);
    check_pages(/*must_be_readable=*/true);
    for (const auto& [id, shard] : shards_)
      require(shard.tenant->timelines().size() == first().timelines().size(), "the shards have different timelines");
    return "";
  } catch (const std::runtime_error& violation) {
    return trace_ + violation.what();
  }

  // A new root has narrowed, but only the index of its branch records that in the object store.
  void fail_over_while_narrowing() {
    start_with_two_shards();
    network_faults_ = 1;
    CHECK(create_root());
    network_faults_ = 0;
    const TimelineId root = branches_.begin()->first;
    store_->before = [&](MemoryStore::Operation operation, std::string_view key) {
      return fault(operation == MemoryStore::Operation::kPut &&
                   key.contains(fmt::format("{}/index/{}", tenant_, root)));
    };
    EXPECT_FALSE(first().update_other_shards(Tenant::Urgency::kAlways));
    EXPECT_TRUE(create_branch(root, kTestStart));
    store_->before = nullptr;
    start_shard(tenant_, false);
    EXPECT_TRUE(first().update_other_shards(Tenant::Urgency::kAlways));
    check_pages(/*must_be_readable=*/true);
  }

  void promote_beside_broken_timeline() {
    start_with_two_shards();
    CHECK(create_root());
    const TimelineId root = branches_.begin()->first, broken = new_id(), branch = new_id();
    for (const TimelineId& id : {broken, branch}) CHECK(first().create_timeline({.id = id, .ancestor_id = root}));
    const ShardId other = map_.shard(tenant_, 1);
    CHECK(store_->put(store_->list(fmt::format("tenants/{}/index/{}", other, broken))->back().key, {},
                      PutMode::kReplace));
    start_shard(other, false);
    EXPECT_FALSE(first().promote(branch));
    EXPECT_TRUE(first().find_entry(branch)->ancestor_id);
    EXPECT_TRUE(first().delete_timeline(broken));
    EXPECT_TRUE(first().promote(branch));
    EXPECT_FALSE(shards_.at(other).tenant->find_entry(branch)->ancestor_id);
  }

  void branch_during_copy() {
    start_shard(tenant_, false);
    CHECK(create_root() && first().split(SplitStep::kBegin, {map_.epoch, 2, 1}));
    repair();
    sent_.clear();
    EXPECT_TRUE(create_branch(branches_.begin()->first, kTestStart));
    EXPECT_TRUE(sent_.empty());
    EXPECT_TRUE(first().update_other_shards(Tenant::Urgency::kAlways) && catch_up());
    EXPECT_TRUE(first().split(SplitStep::kCommit, {map_.epoch}));
    repair();
    check_pages(/*must_be_readable=*/true);
  }

 private:
  void start_with_two_shards() {
    start_shard(tenant_, false);
    for (const SplitStep step : {SplitStep::kCancel, SplitStep::kBegin, SplitStep::kCommit, SplitStep::kFinish}) {
      CHECK(first().split(step, {map_.epoch, 2, 1}));
      repair();
    }
  }

  static constexpr uint32_t kBlocks = 8;
  using Pages = std::vector<uint8_t>;  // the last byte of each block
  struct Record {
    Lsn start;
    Bytes bytes;
  };
  struct Branch {
    std::map<Lsn, Record> wal;  // by end LSN, including the inherited part
    std::map<Lsn, Pages> commits{{kTestStart, {}}};
    Lsn removed_upto;
    Lsn end() const { return commits.rbegin()->first; }
  };
  struct Shard {
    TenantsOptions options;
    std::unique_ptr<Tenant> tenant;
  };

  uint64_t pick(uint64_t count) { return random_() % count; }
  template <typename Map>
  typename Map::value_type& any_of(Map& map) {
    return *std::next(map.begin(), pick(map.size()));
  }
  Status fault(int one_in) {
    return one_in > 0 && pick(one_in) == 0 ? fail(ErrorCode::kUnavailable, "injected") : Status();
  }
  static Status status_of(const auto& result) { return result ? Status() : fail(result.error()); }
  static void require(bool holds, const std::string& what) {
    if (!holds) throw std::runtime_error(what);
  }
  Tenant& first() { return *shards_.at(tenant_).tenant; }
  TimelineId new_id() { return {{static_cast<uint8_t>(pick(256)), ++timelines_created_}}; }

  Result<nlohmann::json> deliver(const ShardId& id, const ShardCall& call) {
    if (!shards_.contains(id)) return fail(ErrorCode::kNotFound, "no such shard");
    if (call.method == "POST") sent_.emplace_back(id, call);
    HELIUM_TRY(fault(network_faults_));
    if (call.method == "DELETE") {
      HELIUM_TRY(shards_.at(id).tenant->release_ownership(layer::Claim::kDeleted));
      HELIUM_TRY(Tenant::remove_from_store(shards_.at(id).options, id));
      return nlohmann::json();
    }
    HELIUM_ASSIGN(const ShardReport report, shards_.at(id).tenant->apply_update(call.body.get<ShardUpdate>()));
    HELIUM_TRY(fault(network_faults_));
    return nlohmann::json(report);
  }

  void start_shard(ShardId id, bool keeps_disk) {
    auto& [options, tenant] = shards_[id];
    tenant.reset();
    if (!keeps_disk) {
      options = {.object_store = store_, .owner = std::to_string(++pageservers_), .shard_bug = bug_};
      options.address = options.owner;
      options.data_dir = dir_.path() / options.owner;
      options.shard_transport = [this](const std::string&, const ShardId& to, const ShardCall& call) {
        return deliver(to, call);
      };
      options.store.disk = std::make_shared<layer::FaultDisk>(0);
      options.store.scheduler = nullptr;
      options.store.clock = [this] { return now_; };
      options.store.random = [this] { return random_(); };
      options.store.limits.min_gain_bytes = 1;
      options.store.limits.level0_files_max = 1000;
      CHECK(options.store.disk->make_dirs(options.data_dir / "tenants") && Tenant::make_dir(options, id));
    }
    tenant =
        std::make_unique<Tenant>(id, options, Tenant::AttachMode::kTakeOver, std::nullopt, [](const TimelineEntry&) {});
    (void)tenant->run_pending_work();
  }

  // Does what maintenance and the control plane would do.
  void repair() {
    for (auto& [id, shard] : shards_) (void)shard.tenant->run_pending_work();
    const Result<ShardsStatus> status = first().shards_status();
    require(status.has_value(), status ? "" : status.error().message);
    map_ = status->map;
    (void)first().delete_discarded_shards();
    std::erase_if(shards_, [&](const auto& each) { return !map_.lists(each.first); });
    for (uint32_t number = 1; number < map_.count(); ++number)
      if (!shards_.contains(map_.shard(tenant_, number))) start_shard(map_.shard(tenant_, number), false);
    std::erase_if(branches_, [&](const auto& each) { return !first().find_entry(each.first); });
  }

  Status create_root() {
    ImageProgress progress;
    const TimelineId id = new_id();
    store_faults_ = 0;  // An import would sleep and retry.
    branches_[id];
    return first().import_timeline({.id = id, .progress = &progress, .fill = fill_test_root, .fill_lsn = kTestStart});
  }

  Status create_branch(const TimelineId& ancestor, Lsn lsn) {
    const TimelineId id = new_id();
    Branch& branch = branches_[id] = branches_.at(ancestor);
    branch.wal.erase(branch.wal.upper_bound(lsn), branch.wal.end());
    branch.commits.erase(branch.commits.upper_bound(lsn), branch.commits.end());
    branch.removed_upto = lsn;
    return status_of(first().create_timeline({.id = id, .ancestor_id = ancestor, .ancestor_start_lsn = lsn}));
  }

  Status commit(const TimelineId& id) {
    Branch& branch = branches_.at(id);
    Lsn end = branch.end();
    const auto append = [&](const RecordBuilder& record) {
      const Bytes bytes =
          record.build(branch.wal.empty() ? Lsn(kTestStart.bytes() - 0x78) : branch.wal.rbegin()->second.start);
      const Lsn start =
          std::exchange(end, Lsn((end + bytes.size()).bytes() / 128 * 128 + 192));  // never in a page header
      branch.wal[end] = {start, bytes};
    };
    Pages pages = branch.commits.rbegin()->second;
    pages.resize(kBlocks);
    for (uint32_t block = 0; block < kBlocks; ++block) {
      if (pages[block] != 0 && pick(3) != 0) continue;
      pages[block] = 1 + pick(255);
      append(
          RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, block, Bytes(pg::kBlockSize, std::byte{pages[block]})));
    }
    append(RecordBuilder(pg::Rmgr::kXact, 0, 1000 + branch.commits.size()).main(Bytes(8, std::byte{1})));
    branch.commits[end] = pages;
    return ingest(first(), id);
  }

  Status ingest(Tenant& shard, const TimelineId& id) {
    HELIUM_ASSIGN(const auto timeline, shard.find(id));
    if (timeline->ancestor()) (void)ingest(shard, timeline->ancestor()->id().timeline);
    if (!branches_.contains(id)) return {};  // Its WAL is deleted.
    const Branch& branch = branches_.at(id);
    HELIUM_ASSIGN(const Lsn from, timeline->start_ingest());
    require(from >= branch.removed_upto, fmt::format("shard {} needs removed WAL", shard.shard_id().number));
    for (auto next = branch.wal.upper_bound(from); next != branch.wal.end(); ++next)
      HELIUM_TRY(timeline->ingest({next->second.start, next->first, next->second.bytes}));
    return {};
  }

  Status store_all(Tenant& shard) {
    for (const TimelineEntry& entry : shard.timelines()) {
      require(entry.timeline != nullptr, entry.broken_reason);
      (void)ingest(shard, entry.id.timeline);
      HELIUM_TRY(entry.timeline->checkpoint());
      while (entry.timeline->store()->compactor().run_job({}).value_or(false)) continue;
      HELIUM_TRY(entry.timeline->store()->remote().upload());
    }
    return {};
  }

  Status catch_up() {
    for (auto& [id, shard] : shards_) (void)store_all(*shard.tenant);
    return first().update_other_shards(Tenant::Urgency::kAlways);
  }

  // As in the restore of a branch, the former ancestor is often deleted at once.
  Status promote(const TimelineId& id) {
    const std::optional<TimelineId> ancestor = first().find_entry(id)->ancestor_id;
    if (!ancestor) return fail(ErrorCode::kInvalid, "a root");
    const Status promoted = first().promote(id);
    if (pick(2) == 0) (void)first().delete_timeline(*ancestor);
    return promoted;
  }

  Status collect_garbage() {
    HELIUM_TRY(first().expire_history(now_));
    HELIUM_TRY(first().update_other_shards(Tenant::Urgency::kAlways));
    if (pick(3) == 0) start_shard(tenant_, false);
    return {};
  }

  std::pair<const char*, Status> split() {
    const SplitRequest request{map_.epoch, std::min(map_.count() << (1 + pick(2)), 4u), 1};
    if (map_.phase == SplitPhase::kNone) return {"begin", first().split(SplitStep::kBegin, request)};
    if (map_.phase == SplitPhase::kSwitching) return {"finish", first().split(SplitStep::kFinish, request)};
    if (pick(6) == 0) return {"cancel", first().split(SplitStep::kCancel, request)};
    if (pick(2) == 0) (void)catch_up();
    return {"commit", first().split(SplitStep::kCommit, request)};
  }

  std::pair<const char*, Status> step() {
    if (branches_.empty() || pick(60) == 0) return {"root", create_root()};
    const TimelineId id = any_of(branches_).first;
    const Lsn lsn = pick(2) == 0 ? branches_[id].end() : any_of(branches_[id].commits).first;
    Tenant& shard = *any_of(shards_).second.tenant;
    switch (pick(17)) {
      case 0: return {"ingest", ingest(shard, id)};
      case 1: return {"store", store_all(shard)};
      case 2: return {"catch up", catch_up()};
      case 3: return {"gc", collect_garbage()};
      case 4: return {"promote", promote(id)};
      case 5: return {"lease", (*first().find(id))->store()->history().lease({lsn, now_ + 300})};
      case 6: start_shard(shard.shard_id(), pick(2) == 0); return {"restart", {}};
      case 7: now_ += 400; return {"flush", (*first().find(id))->checkpoint()};
      case 8:
      case 9:
      case 10: return split();
      case 11:
      case 12:
        if (pick(7) + 1 < branches_.size()) return {"delete", first().delete_timeline(id)};
        return {"branch", create_branch(id, lsn)};
      case 13:
        if (!sent_.empty()) {
          const auto [to, call] = any_of(sent_);
          return {"late update", status_of(deliver(to, call))};
        }
        [[fallthrough]];
      default: return {"write", commit(id)};
    }
  }

  void check_wal_rules() {
    require(store_->size(wal_prefix(tenant_) + "segment").has_value(), "the tenant's WAL was removed");
    for (auto& [id, branch] : branches_) {
      for (const auto& [shard_id, shard] : shards_) {
        const auto timeline = shard.tenant->find(id);
        if (!timeline) continue;
        branch.removed_upto = std::max(branch.removed_upto, (*timeline)->remote_consistent_lsn());
        require((*first().find(id))->store()->gc_cutoff_lsn() <= (*timeline)->disk_consistent_lsn() ||
                    shard_id.number >= (*first().find(id))->shard_count(),
                "the cutoff has passed a shard");
      }
    }
  }

  // Reads all blocks on all shards, at each commit that shard 0 retains.
  void check_pages(bool must_be_readable) {
    for (const auto& [id, branch] : branches_) {
      const std::shared_ptr<Timeline> on_first = *first().find(id);
      for (const auto& [lsn, pages] : branch.commits) {
        if (lsn != branch.end() && (lsn > on_first->readable_lsn() || !on_first->reader().rel_size(kRel, lsn)))
          continue;
        for (const auto& [shard_id, shard] : shards_) {
          const auto timeline = shard.tenant->find(id);
          const bool is_readable = timeline && (*timeline)->readable_lsn() >= lsn;
          require(is_readable || !must_be_readable, "a shard cannot catch up");
          for (uint32_t block = 0; is_readable && block < pages.size(); ++block) {
            const auto page = (*timeline)->reader().get_rel_page(kRel, block, lsn);
            if (page ? page->view().back() == std::byte{pages[block]}
                     : pg::Striping{map_.serving_count(), 1}.owner_of(kRel, block) != shard_id.number)
              continue;
            require(false, fmt::format("shard {}, timeline {}, block {} at {}: {}", shard_id.number, id, block, lsn,
                                       page ? "wrong content" : page.error().message));
          }
        }
      }
    }
  }

  layer::TemporaryDir dir_;
  std::mt19937_64 random_;
  const ShardBug bug_;
  const TenantId tenant_{{1}};
  const std::shared_ptr<MemoryStore> store_ = std::make_shared<MemoryStore>();
  layer::UnixSeconds now_ = 1'000'000;
  int store_faults_ = 0, network_faults_ = 0, pageservers_ = 0;
  uint8_t timelines_created_ = 0;
  ShardMap map_;
  std::map<TimelineId, Branch> branches_;
  std::vector<std::pair<ShardId, ShardCall>> sent_;
  std::string trace_;
  std::map<ShardId, Shard> shards_;
};

TEST(ShardModel, ShardsServeWhatShardZeroPromises) {
  const auto setting = [](const char* name, uint64_t usual) {
    return getenv(name) ? std::stoull(getenv(name)) : usual;
  };
  const uint64_t first = setting("HELIUM_SHARD_SEED", 1), count = setting("HELIUM_SHARD_COUNT", kSanitized ? 2 : 10);
  std::map<std::string, int> successes;
  for (uint64_t seed = first; seed < first + count; ++seed) {
    const std::string violation = ShardModel(seed, ShardBug::kNone).run(successes);
    ASSERT_TRUE(violation.empty()) << violation << "\nHELIUM_SHARD_SEED=" << seed;
  }
  for (const char* step : {"finish", "cancel", "promote", "delete", "lease", "gc"})
    EXPECT_TRUE(successes[step] > 0 || count < 10) << step;
}

TEST(ShardModel, ANewBranchDoesNotWaitForAShardThatIsBeingCopied) {
  ShardModel(1, ShardBug::kNone).branch_during_copy();
}

TEST(ShardModel, NarrowingContinuesAfterAFailover) { ShardModel(1, ShardBug::kNone).fail_over_while_narrowing(); }

TEST(ShardModel, ABrokenTimelineOnAnyShardPreventsAPromotionUntilItIsDeleted) {
  ShardModel(1, ShardBug::kNone).promote_beside_broken_timeline();
}

TEST(ShardClient, ALongCallFollowsAFailover) {
  const auto store = std::make_shared<MemoryStore>();
  const ShardId shard{TenantId{{1}}, 1, 1};
  std::promise<void> test_end;
  ASSERT_TRUE(layer::RemoteTenant(store, shard).claim({1, "1", 0, "hangs"}));
  ShardClient client(store, [store, ended = test_end.get_future().share()](const std::string& address,
                                                                           const ShardId& id, const ShardCall&) {
    if (address == "hangs" && layer::RemoteTenant(store, id).claim({2, "2", 0, "works"})) ended.wait();
    return Result<nlohmann::json>(nlohmann::json(address));
  });
  EXPECT_EQ(client.call(shard, {"PUT", "/upload", nullptr, std::chrono::hours(1)}).value_or("failed"), "works");
}

// The competing claim comes from a deletion that has outlasted its request, or from a failover.
TEST(ShardClient, ADeletionContinuesIfAnotherClaimIsWrittenFirst) {
  for (const std::string_view competitor : {layer::Claim::kDeleted, std::string_view("2")}) {
    const auto store = std::make_shared<MemoryStore>();
    const ShardId shard{TenantId{{1}}, 1, 1};
    const std::string layer_key = fmt::format("tenants/{}/layer", shard);
    layer::RemoteTenant remote(store, shard);
    ASSERT_TRUE(remote.claim({1, "1", 0, "slow"}) && store->put(layer_key, {}, PutMode::kReplace));
    bool has_competed = false;
    store->before = [&](MemoryStore::Operation operation, std::string_view) {
      if (operation != MemoryStore::Operation::kPut || std::exchange(has_competed, true)) return Status();
      return remote.claim({2, std::string(competitor)});
    };
    ShardClient client(store, [](const std::string&, const ShardId&, const ShardCall&) -> Result<nlohmann::json> {
      return fail(ErrorCode::kTimeout, "no response");
    });
    EXPECT_TRUE(client.delete_shards(shard.tenant, [](const ShardId&) { return true; })) << competitor;
    EXPECT_EQ(remote.newest_claim()->owner, layer::Claim::kDeleted);
    EXPECT_FALSE(store->size(layer_key));
  }
}

TEST(ShardModel, FindsEachPlantedBug) {
  for (int bug = kSanitized ? static_cast<int>(ShardBug::kAnyShardRemovesWal) : 1;
       bug <= static_cast<int>(ShardBug::kAnyShardRemovesWal); ++bug) {
    std::map<std::string, int> successes;
    uint64_t seed = 1;
    while (seed < 100 && ShardModel(seed, static_cast<ShardBug>(bug)).run(successes).empty()) ++seed;
    EXPECT_LT(seed, 100u) << "bug " << bug;
  }
}

}  // namespace
}  // namespace helium::pageserver
