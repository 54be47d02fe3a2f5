// BranchModel is a randomized test model. It creates branches, ingests WAL, flushes single timelines and simulates
// crashes, and compares the pageserver's data with the state that the WAL describes.
//
// A seed determines a single-threaded schedule. Each step appends WAL to a timeline (as safekeepers would hold it,
// ingested or not), ingests a few records, flushes a timeline, creates a branch, or restarts all timelines from what
// each had on disk. The model keeps the expected sizes, pages and commit bits at every record end, and compares them at
// any readable LSN. Files are not synced, because the model tests the relative progress of timelines and not power
// loss.
//
// step() and ingest_all_and_check() return a description of the mismatch, or an empty string.

#pragma once

#include <map>
#include <memory>
#include <numeric>
#include <optional>
#include <random>
#include <set>
#include <vector>

#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/files/planted_version_cache.h"
#include "pageserver/layer/store_state.h"
#include "pageserver/read/size_check.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {

class BranchModel {
 public:
  // Bugs that a test can inject to prove that the model detects them.
  enum class InjectedBug {
    kNone,
    // After a restart, a branch with a saved ingest state ingests WAL without waiting for its ancestor (rule 22 in
    // docs/internals/invariants.md).
    kChildBeforeParent,
  };

  explicit BranchModel(uint64_t seed, InjectedBug plant = InjectedBug::kNone,
                       layer::CacheBug cache_bug = layer::CacheBug::kNone)
      : bug_(plant), random_(seed), versions_(std::make_shared<layer::PlantedVersionCache>(cache_bug)) {
    char dir[] = "/tmp/helium-branches-XXXXXX";
    CHECK(mkdtemp(dir) != nullptr);
    dir_ = dir;
    create_root();
  }
  ~BranchModel() {
    for (auto it = branches_.rbegin(); it != branches_.rend(); ++it) it->get()->live.reset();
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }

  std::string step() {
    Branch& branch = *branches_[pick(branches_.size())];
    const uint64_t choice = pick(100);
    if (choice < 46) return append(branch);
    if (choice < 76) return ingest(branch, 1 + pick(6));
    if (choice < 84) return checkpoint(branch);
    if (choice < 88) return branches_.size() < kMaxBranches ? create_branch(branch) : "";
    if (choice < 92) return crash_and_restart();
    return check(branch);
  }

  // Runs compaction jobs on one branch. At random, it first advances the GC cutoff and also requests image layers.
  std::string compact() {
    Branch& branch = *branches_[pick(branches_.size())];
    if (!branch.live->has_inherited_data()) return "";
    layer::TimelineStore& store = *branch.live->store();
    if (const Status done = pick(2) == 0 ? store.history().advance_gc_cutoff(store.disk_consistent_lsn(), 0) : Status();
        !done)
      return done.error().message;
    if (auto wrong = checkpoint(branch); !wrong.empty()) return wrong;
    const layer::CompactionRequest order{Lsn::max(), pick(2) == 0 ? Lsn::max() : Lsn()};
    Result<bool> more = true;
    while (more && *more) more = store.compactor().run_job(order);
    return more ? check_at(branch, branch.live->oldest_lsn()) : describe(branch) + ": " + more.error().message;
  }

  // Ingests all remaining WAL, then compares every branch at several LSNs.
  std::string ingest_all_and_check() {
    for (const auto& branch : branches_) {  // Ancestors come first.
      if (auto wrong = ingest(*branch, SIZE_MAX); !wrong.empty()) return wrong;
      if (branch->live->last_record_lsn() != branch->end_lsn())
        return describe(*branch) + " did not ingest all of its WAL";
    }
    for (const auto& branch : branches_)
      for (int i = 0; i < 8; ++i)
        if (auto wrong = i == 0 ? check_at(*branch, branch->end_lsn()) : check(*branch); !wrong.empty()) return wrong;
    return "";
  }

  // Runs the size checks of `helium verify` over all WAL of all branches. Call it after ingest_all_and_check().
  std::string verify_sizes() const {
    for (const auto& branch : branches_) {
      Lsn before = branch->start_lsn;
      for (const Record& record : branch->wal) {
        const auto found =
            check_sizes(branch->live->reader(), *pg::decode_record(record.bytes, 15), before, record.end);
        if (!found) return describe(*branch) + ": " + found.error().message;
        if (!found->empty())
          return describe(*branch) + " at " + to_string(record.end) + ": " + (*found)[0].location + " " +
                 (*found)[0].detail;
        before = record.end;
      }
    }
    return "";
  }

  // Resets all branches so that they ingest their WAL again, like `helium timeline rebuild`. Removes the injected bug.
  std::string rebuild() {
    bug_ = InjectedBug::kNone;
    for (auto it = branches_.rbegin(); it != branches_.rend(); ++it) (*it)->live.reset();
    for (const auto& branch : branches_) {
      if (branch->ancestor == nullptr) continue;
      const layer::TimelineIndex index = *layer::read_index(*disk_, branch->dir);
      TimelineMetadata metadata = *decode_timeline_metadata(index.metadata);
      metadata.state.reset();
      const Bytes emptied = layer::encode_timeline_index(index.emptied(encode(metadata)));
      if (const auto done = disk_->replace_file(branch->dir / "index", emptied); !done) return done.error().message;
    }
    return start();
  }

  // Returns how often a branch had to wait for its ancestor. Tests use it to prove that schedules reach that case.
  uint64_t waits() const { return waits_; }

 private:
  static constexpr size_t kMaxBranches = 7;
  static constexpr uint32_t kRels = 4;
  static constexpr uint32_t kXidsPerClogPage = 32768;
  static constexpr uint32_t kClogPages = 40;  // More than the 32 pages of one SLRU segment.

  // The state that PostgreSQL would have.
  struct State {
    std::map<uint32_t, std::vector<uint8_t>> rels;  // Maps a relnode to the fill byte of each of its blocks.
    std::set<uint32_t> committed;
    uint32_t next_xid = 1000;
  };
  struct Record {
    Lsn start, end;
    Bytes bytes;
  };
  struct Branch {
    TenantTimelineId id;
    std::filesystem::path dir;
    Branch* ancestor = nullptr;
    Lsn start_lsn;
    Lsn start_record;             // The start of the record that ends at start_lsn.
    std::vector<Record> wal;      // All committed records, ingested or not.
    std::map<Lsn, State> states;  // The expected state at start_lsn and at each record end.
    std::shared_ptr<Timeline> live;

    Lsn end_lsn() const { return wal.empty() ? start_lsn : wal.back().end; }
    Lsn last_start() const { return wal.empty() ? start_record : wal.back().start; }
    const State& state() const { return states.rbegin()->second; }
  };

  uint64_t pick(uint64_t below) { return random_() % below; }
  static pg::RelTag rel_of(uint32_t relnode) { return {1663, 5, relnode, pg::Fork::kMain}; }
  std::string describe(const Branch& branch) const { return "timeline " + branch.dir.filename().string(); }

  layer::StoreOptions store_options() const {
    layer::StoreOptions options = layer::StoreOptions::defaults();
    options.scheduler = nullptr;
    options.limits = {.max_deltas = 2, .partition_bytes = 200'000, .min_gain_bytes = 100, .max_chain_records = 4};
    options.disk = disk_;
    options.version_cache = versions_;
    return options;
  }

  void create_root() {
    auto root = std::make_unique<Branch>();
    root->id = {random_id<TenantId>(), random_id<TimelineId>()};
    root->dir = dir_ / "0";
    root->start_lsn = Lsn(0x1000028);
    root->start_record = Lsn(0x1000028 - 0x78);
    const pg::ControlFile control = test_control_file();
    pg::Checkpoint checkpoint = control.checkpoint();
    checkpoint.next_full_xid = 1000;
    layer::CreateOptions create;
    create.timeline_id = root->id.timeline;
    create.start_lsn = root->start_lsn;
    create.store = store_options();
    auto store = *layer::TimelineStore::create(root->dir, std::move(create));
    auto import = *store->writer().begin_import();
    const auto add = [&](const layer::Key& key, const Bytes& bytes) {
      CHECK(import->add(key, layer::ValueKind::kData, bytes).has_value());
    };
    add(layer::Key::control_file(), control.encode());
    add(layer::Key::checkpoint(), pg::encode_checkpoint(checkpoint, 15));
    add(layer::Key::wal_position(), encode(WalPosition{root->start_record, 1000, checkpoint.next_multi, 0, 0}));
    const TimelineMetadata metadata{15, 4711, IngestState{root->start_record, root->start_lsn, checkpoint, {}}};
    CHECK(import->finish(encode(metadata)).has_value());
    root->live = *Timeline::attach(root->id, std::move(store), nullptr, {});
    root->states[root->start_lsn] = {};
    branches_.push_back(std::move(root));
  }

  // --- Generating committed WAL

  std::string append(Branch& branch) {
    State state = branch.state();
    if (branch.ancestor != nullptr && branch.wal.empty()) {  // Every compute first writes a shutdown checkpoint.
      pg::Checkpoint checkpoint = test_control_file().checkpoint();
      checkpoint.next_full_xid = state.next_xid;
      return append(branch, RecordBuilder(pg::Rmgr::kXlog, 0x00).main(pg::encode_checkpoint(checkpoint, 15)),
                    std::move(state));
    }
    const uint32_t relnode = 16384 + static_cast<uint32_t>(pick(kRels));
    const pg::RelTag rel = rel_of(relnode);
    const auto found = state.rels.find(relnode);
    const uint64_t choice = pick(100);
    if (choice < 55) {  // Write a block. Sometimes it extends the relation, possibly after a gap.
      std::vector<uint8_t>& blocks = state.rels[relnode];
      const size_t blkno = pick(3) == 0 ? blocks.size() + pick(3) : pick(blocks.size() + 1);
      const auto fill = static_cast<uint8_t>(1 + pick(255));
      if (blkno >= blocks.size()) blocks.resize(blkno + 1, 0);
      blocks[blkno] = fill;
      const Bytes page(pg::kBlockSize, std::byte{fill});
      return append(branch, RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, rel, static_cast<uint32_t>(blkno), page),
                    std::move(state));
    }
    if (choice < 62 && found != state.rels.end()) {
      const auto nblocks = static_cast<uint32_t>(pick(found->second.size() + 1));
      found->second.resize(nblocks);
      return append(
          branch, RecordBuilder(pg::Rmgr::kSmgr, 0x20).main(words({nblocks, rel.spcnode, rel.dbnode, rel.relnode, 7})),
          std::move(state));
    }
    const auto xid = static_cast<uint32_t>(state.next_xid + pick(pick(4) == 0 ? 3 * kXidsPerClogPage : 20));
    if (xid / kXidsPerClogPage >= kClogPages) return "";
    state.next_xid = xid + 1;
    state.committed.insert(xid);
    if (choice < 67 && found != state.rels.end()) {
      state.rels.erase(found);
      ByteWriter out;
      out.u64(1);
      out.u32(1u << 2);  // XACT_XINFO_HAS_RELFILENODES
      for (const uint32_t word : {1u, rel.spcnode, rel.dbnode, rel.relnode}) out.u32(word);
      return append(branch, RecordBuilder(pg::Rmgr::kXact, 0x80, xid).main(out.view()), std::move(state));
    }
    return append(branch, RecordBuilder(pg::Rmgr::kXact, 0x00, xid).main(Bytes(8, std::byte{1})), std::move(state));
  }

  std::string append(Branch& branch, const RecordBuilder& record, State state) {
    const Lsn start = branch.end_lsn();
    Bytes bytes = record.build(branch.last_start());
    const Lsn end = start + ((bytes.size() + 7) & ~size_t{7});
    branch.wal.push_back({start, end, std::move(bytes)});
    branch.states[end] = std::move(state);
    return "";
  }

  // --- Driving the pageserver

  // Returns the expected readable LSN, computed from the ancestors' progress independently of Timeline::readable_lsn().
  Lsn readable(const Branch& branch) const {
    if (branch.ancestor != nullptr) {
      const Lsn inherited = readable(*branch.ancestor);
      if (inherited < branch.start_lsn) return inherited;
    }
    return branch.live->last_record_lsn();
  }

  std::string ingest(Branch& branch, size_t records) {
    const auto from = branch.live->start_ingest();
    if (!from) {
      if (from.error().code != ErrorCode::kUnavailable || branch.ancestor == nullptr ||
          readable(*branch.ancestor) >= branch.start_lsn)
        return describe(branch) + " could not start ingest: " + from.error().message;
      ++waits_;
      return "";
    }
    for (const Record& record : branch.wal) {
      if (record.end <= *from) continue;
      if (records-- == 0) break;
      if (const auto done = branch.live->ingest({record.start, record.end, record.bytes}); !done)
        return describe(branch) + " rejected a record: " + done.error().message;
    }
    return "";
  }

  std::string checkpoint(Branch& branch) {
    if (const auto done = branch.live->checkpoint(); !done)
      return describe(branch) + " checkpoint: " + done.error().message;
    return "";
  }

  // Creates a branch at the end of the parent's WAL, which may not be ingested yet, or at a random record end, which is
  // either exact or rounded down.
  std::string create_branch(Branch& parent) {
    const bool at_end = pick(2) == 0;
    const auto rounding = at_end || pick(2) == 0 ? Timeline::Rounding::kExact : Timeline::Rounding::kDown;
    const size_t ends = parent.states.size();
    const Lsn requested_lsn =
        at_end ? parent.end_lsn() : std::next(parent.states.begin(), static_cast<ptrdiff_t>(pick(ends)))->first;
    const auto point = parent.live->branch_point(requested_lsn, rounding);
    if (!point) {
      if (point.error().code == ErrorCode::kLsnTooOld && is_expired(parent, Lsn(requested_lsn.bytes() - 1))) return "";
      if (point.error().code == ErrorCode::kUnavailable || point.error().code == ErrorCode::kLsnInFuture) return "";
      return describe(parent) + " returned no branch point: " + point.error().message;
    }
    auto child = std::make_unique<Branch>();
    child->id = {parent.id.tenant, random_id<TimelineId>()};
    child->dir = dir_ / std::to_string(branches_.size());
    child->ancestor = &parent;
    child->start_lsn = point->lsn;
    // A rounded branch point may precede the parent's own start, and so belong to an ancestor.
    const Branch* owner = &parent;
    while (owner->ancestor != nullptr && point->lsn <= owner->start_lsn) owner = owner->ancestor;
    child->start_record = owner->start_record;
    for (const Record& record : owner->wal)
      if (record.end <= point->lsn) child->start_record = record.start;
    if (!owner->states.contains(point->lsn))
      return describe(parent) + " rounded the branch point to an LSN at which no record ends";
    child->states[point->lsn] = owner->states.at(point->lsn);
    TimelineMetadata metadata{15, parent.live->system_identifier(), std::nullopt};
    if (point->start)
      metadata.state = IngestState{point->start->record_start, point->lsn, point->start->checkpoint, {}};
    layer::CreateOptions create;
    create.timeline_id = child->id.timeline;
    create.start_lsn = create.ancestor_lsn = point->lsn;
    create.ancestor = parent.live->store();
    create.metadata = encode(metadata);
    create.store = store_options();
    auto store = layer::TimelineStore::create(child->dir, std::move(create));
    if (!store) return "create a branch: " + store.error().message;
    child->live = *Timeline::attach(child->id, *store, parent.live, {});
    branches_.push_back(std::move(child));
    return "";
  }

  std::string crash_and_restart() {
    for (auto it = branches_.rbegin(); it != branches_.rend(); ++it) (*it)->live.reset();
    return start();
  }

  std::string start() {
    for (const auto& branch : branches_) {
      auto store = layer::TimelineStore::open(
          branch->dir,
          [&](const TimelineId&) -> Result<std::shared_ptr<layer::TimelineStore>> {
            return branch->ancestor->live->store();
          },
          store_options());
      if (!store) return describe(*branch) + " could not be opened: " + store.error().message;
      std::shared_ptr<Timeline> ancestor = branch->ancestor != nullptr ? branch->ancestor->live : nullptr;
      // Inject the bug by attaching the branch without its ancestor, so that it does not wait for the ancestor's WAL.
      if (bug_ == InjectedBug::kChildBeforeParent && decode_timeline_metadata((*store)->metadata())->state)
        ancestor = nullptr;
      branch->live = *Timeline::attach(branch->id, std::move(*store), std::move(ancestor), {});
    }
    return "";
  }

  // --- Comparing with the expected state

  std::string check(Branch& branch) {
    // Pick an LSN from the branch's own history or from an ancestor's.
    Branch* owner = &branch;
    while (owner->ancestor != nullptr && pick(4) == 0) owner = owner->ancestor;
    const Lsn at = std::next(owner->states.begin(), static_cast<ptrdiff_t>(pick(owner->states.size())))->first;
    return check_at(branch, at);
  }

  static bool is_expired(const Branch& branch, Lsn at) {
    if (branch.ancestor != nullptr && at <= branch.start_lsn)
      return at < branch.start_lsn && is_expired(*branch.ancestor, at);
    return at < branch.live->store()->gc_cutoff_lsn();
  }

  const State& state_at(const Branch& branch, Lsn at) const {
    if (branch.ancestor != nullptr && at <= branch.start_lsn) return state_at(*branch.ancestor, at);
    return std::prev(branch.states.upper_bound(at))->second;
  }

  std::string check_at(const Branch& branch, Lsn at) const {
    if (bug_ == InjectedBug::kNone && branch.live->readable_lsn() != readable(branch))
      return describe(branch) + " reports the readable LSN " + to_string(branch.live->readable_lsn()) + ", not " +
             to_string(readable(branch));
    if (at < branches_[0]->start_lsn || at > readable(branch) || is_expired(branch, at)) return "";
    const State& expected = state_at(branch, at);
    const PageReader& reader = branch.live->reader();
    const std::string where = describe(branch) + " at " + to_string(at) + ": ";
    for (uint32_t relnode = 16384; relnode < 16384 + kRels; ++relnode) {
      const auto size = reader.rel_size(rel_of(relnode), at);
      if (!size) return where + size.error().message;
      const auto rel = expected.rels.find(relnode);
      const int64_t nblocks = *size ? int64_t{(*size)->nblocks} : -1;
      const int64_t expected_nblocks = rel == expected.rels.end() ? -1 : static_cast<int64_t>(rel->second.size());
      if (nblocks != expected_nblocks)
        return where + "relation " + std::to_string(relnode) + " has " + std::to_string(nblocks) + " blocks, not " +
               std::to_string(expected_nblocks);
      if (!*size) continue;
      std::vector<uint32_t> blknos((*size)->nblocks);
      std::iota(blknos.begin(), blknos.end(), 0);
      std::map<uint32_t, Result<layer::SharedBytes>> pages;
      const auto keep = [&](uint32_t blkno, Result<layer::SharedBytes> page) { pages[blkno] = std::move(page); };
      if (const Status read = reader.get_rel_pages(rel_of(relnode), **size, blknos, at, keep); !read)
        return where + read.error().message;
      for (const uint32_t blkno : blknos) {
        const auto& page = pages.at(blkno);
        if (!page) return where + page.error().message;
        if (page->view().back() != std::byte{rel->second[blkno]})
          return where + "block " + std::to_string(blkno) + " of relation " + std::to_string(relnode) +
                 " is not what was written";
      }
    }
    return check_commits(reader, expected, where, at);
  }

  static std::string check_commits(const PageReader& reader, const State& expected, const std::string& where, Lsn at) {
    std::map<uint32_t, layer::SharedBytes> pages;
    for (const uint32_t xid : expected.committed) {
      const uint32_t number = xid / kXidsPerClogPage;
      if (!pages.contains(number)) {
        auto page =
            reader.get_slru_page({pg::SlruKind::kClog, number / pg::kSlruSegPages}, number % pg::kSlruSegPages, at);
        if (!page) return where + page.error().message;
        pages.emplace(number, std::move(*page));
      }
      const uint32_t in_page = xid % kXidsPerClogPage;
      const auto bits = static_cast<uint8_t>(pages.at(number).view()[in_page / 4]) >> (in_page % 4 * 2) & 3;
      if (bits != 1) return where + "transaction " + std::to_string(xid) + " is not committed any more";
    }
    return "";
  }

  InjectedBug bug_;
  std::mt19937_64 random_;
  std::filesystem::path dir_;
  const std::shared_ptr<Disk> disk_ = std::make_shared<layer::FaultDisk>(0);
  const std::shared_ptr<layer::VersionCache> versions_;
  std::vector<std::unique_ptr<Branch>> branches_;  // Ancestors come first.
  uint64_t waits_ = 0;
};

}  // namespace helium::pageserver
