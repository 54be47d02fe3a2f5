// Goal: a read that skips ancestors returns the same versions as one that searches them all.
// Method: random writes, flushes, compaction and garbage collection run on a deep
// tree of branches, some of which start ahead of their ancestors. Reads are compared with a model.

#include <gtest/gtest.h>

#include <deque>

#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

class DeepTree {
 public:
  struct Branch {
    std::shared_ptr<TimelineStore> store;
    Model model;
    Lsn last_lsn, frozen_lsn;
  };

  explicit DeepTree(size_t ancestors_per_group) {
    options_.ancestors_per_group = ancestors_per_group;
    options_.scheduler = nullptr;
    options_.max_frozen_layers = options_.limits.level0_files_max = 1000;
    options_.limits.deep_reads = UINT64_MAX;
    add(nullptr, Lsn(1000));
  }

  Branch& add(Branch* ancestor, Lsn lsn) {
    const auto id = random_id<TimelineId>();
    auto store = TimelineStore::create(dir_.path() / to_string(id),
                                       {id, lsn, ancestor ? ancestor->store : nullptr, lsn, {}, options_})
                     .value();
    store->set_interpreter(&interpreter_);
    return branches.emplace_back(Branch{store, Model(ancestor ? &ancestor->model : nullptr, lsn), lsn, lsn});
  }

  std::filesystem::path dir_of(const Branch& branch) const {
    return dir_.path() / to_string(branch.store->timeline_id());
  }

  static void put(Branch& branch, Lsn lsn, const Key& key, ValueKind kind) {
    const Content content{kind, kind != ValueKind::kRecord,
                          kind == ValueKind::kTombstone || kind == ValueKind::kZeroPage
                              ? Bytes()
                              : bytes_of(to_string(branch.store->timeline_id()))};
    const Put put{key, kind, content.will_init, content.bytes};
    ASSERT_TRUE(is_ok(branch.store->writer().write(branch.last_lsn = lsn, {&put, 1})));
    branch.model.put(lsn, key, content);
  }
  static void freeze(Branch& branch) {
    ASSERT_TRUE(is_ok(branch.store->writer().freeze(branch.frozen_lsn = branch.last_lsn, {})));
  }
  static void flush(Branch& branch) {
    freeze(branch);
    ASSERT_TRUE(is_ok(branch.store->writer().flush_and_wait()));
  }

 private:
  TemporaryDir dir_;
  TestInterpreter interpreter_{
      [](const Key&, Lsn) -> Result<Bytes> { return fail(ErrorCode::kCorrupt, "the test has no redo"); }};
  StoreOptions options_ = StoreOptions::defaults();

 public:
  std::deque<Branch> branches;
};

// An image layer omits deleted keys, so a tombstone is equivalent to no version.
std::vector<std::pair<Lsn, Content>> without_tombstones(std::vector<std::pair<Lsn, Content>> versions) {
  std::erase_if(versions, [](const auto& each) { return each.second.kind == ValueKind::kTombstone; });
  return versions;
}

void expect_same_versions(const DeepTree::Branch& branch, const std::vector<Key>& keys, Lsn at, Lsn after = Lsn()) {
  std::vector<BlockQuery> blocks;
  for (const Key& key : keys) {
    if (key.is_block()) {
      blocks.push_back({key, after});
      continue;
    }
    const std::optional<Version> latest = branch.store->reader().get_latest(key, at).value();
    ASSERT_TRUE(without_tombstones(contents(latest ? std::vector{*latest} : std::vector<Version>())) ==
                without_tombstones(branch.model.chain(key, at)))
        << to_string(key) << " at " << to_string(at);
  }
  const std::vector<BlockHistory> histories = branch.store->reader().get_blocks(blocks, at).value();
  for (const BlockHistory& history : histories) {
    auto expected = branch.model.chain(history.key, at);
    std::erase_if(expected, [&](const auto& each) { return each.first <= after; });
    ASSERT_TRUE(contents(history.versions.value()) == expected) << to_string(history.key) << " at " << to_string(at);
  }
}

void run_deep_tree(uint64_t seed) {
  std::mt19937_64 random(seed);
  const auto pick = [&](uint64_t below) { return static_cast<uint32_t>(random() % below); };
  const auto pick_key = [&] {
    if (pick(12) == 0) return Key::slru_block({pg::SlruKind::kClog, 0}, 0);
    return pick(2) ? Key::rel_block(test_rel(1), pick(12)) : Key::rel_size(test_rel(pick(8)));
  };
  DeepTree tree(1 + seed % 5);
  // An image must not be made while an ancestor can still gain versions before the branch point.
  const bool has_images = seed % 2 == 0;
  for (int step = 0; step < 300 && !::testing::Test::HasFailure(); ++step) {
    const size_t count = tree.branches.size();
    DeepTree::Branch& branch = tree.branches[count - 1 - (pick(2) ? 0 : pick(std::min<size_t>(count, 6)))];
    TimelineStore& store = *branch.store;
    const Lsn oldest_lsn = std::max(store.start_lsn(), store.gc_cutoff_lsn());
    const auto pick_lsn = [&](Lsn from) { return pick(4) ? branch.last_lsn : from + pick(branch.last_lsn - from + 1); };
    if (const uint32_t choice = pick(100); choice < 45) {
      const Key key = pick_key();
      const ValueKind block_kind = pick(8) ? ValueKind::kRecord : ValueKind::kZeroPage;
      const ValueKind other_kind = pick(2) ? ValueKind::kData : ValueKind::kTombstone;
      DeepTree::put(branch, branch.last_lsn + 1, key, key.is_block() ? block_kind : other_kind);
      if (pick(4)) store.writer().settle(branch.last_lsn);
    } else if (choice < 50) {
      if (branch.last_lsn > branch.frozen_lsn)
        DeepTree::put(branch, branch.last_lsn, Key::wal_position(), ValueKind::kData);
    } else if (choice < 54) {
      DeepTree::freeze(branch);
    } else if (choice < 58) {
      DeepTree::flush(branch);
    } else if (choice < 64) {
      DeepTree::flush(branch);
      if (!has_images) continue;
      if (pick(2)) {
        ASSERT_TRUE(is_ok(store.history().advance_gc_cutoff(branch.last_lsn, 0)));
      }
      const CompactionRequest request{branch.last_lsn, pick(3) ? branch.last_lsn : Lsn()};
      while (store.compactor().run_job(request).value()) {
      }
    } else if (choice < 76) {
      const uint32_t bytes_ahead = has_images || pick(2) ? 0 : pick(3);
      tree.add(&branch, pick_lsn(oldest_lsn) + bytes_ahead);
    } else {
      for (int i = 0; i < 6; ++i) {
        const Lsn at = pick_lsn(has_images ? oldest_lsn : Lsn(1000)), after(pick(4) ? 0 : 1000 + pick(40));
        expect_same_versions(branch, {pick_key(), pick_key(), pick_key(), Key::wal_position()}, at, after);
      }
    }
  }
}

TEST(AncestorGroup, ReadsOfRandomDeepTreesMatchTheModel) {
  for (uint64_t seed = 0; seed < 40 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    run_deep_tree(seed);
  }
}

TEST(AncestorGroup, AReadSearchesOnlyTheRootAndTheLargeAncestorsThatHaveItsKey) {
  const auto is_large = [](uint32_t depth) { return depth == 32 || depth == 50 || depth == 95; };
  DeepTree tree(32);
  for (uint32_t depth = 0; depth < 96; ++depth) {
    DeepTree::Branch& branch = tree.branches.back();
    for (const uint32_t block : {0u, 1 + depth, 999u})
      DeepTree::put(branch, branch.last_lsn + 1, Key::rel_block(test_rel(1), block), ValueKind::kRecord);
    for (int i = 0; i < 600 && is_large(depth); ++i)
      DeepTree::put(branch, branch.last_lsn + 1, Key::rel_block(test_rel(1), 999), ValueKind::kRecord);
    DeepTree::flush(branch);
    tree.add(&branch, branch.last_lsn);
  }
  const DeepTree::Branch& leaf = tree.branches.back();
  const auto count_files_searched = [&](uint32_t block) {
    const StoreStats before = leaf.store->stats();
    expect_same_versions(leaf, {Key::rel_block(test_rel(1), block)}, leaf.last_lsn);
    const StoreStats after = leaf.store->stats();
    return after.layers_visited + after.filter_skips - before.layers_visited - before.filter_skips;
  };
  EXPECT_EQ(count_files_searched(0), 96u);
  for (int i = 0; i < 20; ++i) count_files_searched(0);
  EXPECT_EQ(count_files_searched(0), 4u) << "the root and the three large ancestors";
  for (uint32_t depth = 1; depth < 96; ++depth) EXPECT_EQ(count_files_searched(1 + depth), is_large(depth) ? 2u : 1u);
}

TEST(AncestorGroup, AnAncestorWithALargeOrDamagedLayerIsSearched) {
  for (const std::string_view layer : {"in memory", "flushed", "damaged"}) {
    SCOPED_TRACE(layer);
    DeepTree tree(2);
    DeepTree::Branch& middle = tree.add(&tree.branches.back(), Lsn(1000));
    for (uint32_t block = 0; block < 7000; ++block)
      DeepTree::put(middle, middle.last_lsn + 1, Key::rel_block(test_rel(1), block), ValueKind::kRecord);
    middle.store->writer().settle(middle.last_lsn);
    if (layer != "in memory") DeepTree::flush(middle);
    if (layer == "damaged") std::filesystem::remove_all(tree.dir_of(middle) / "layers");
    const DeepTree::Branch& leaf = tree.add(&middle, middle.last_lsn);
    for (uint32_t block = 0; block < 7000; block += 50) {
      const Key key = Key::rel_block(test_rel(1), block);
      if (layer == "damaged")
        EXPECT_FALSE(leaf.store->reader().get_versions(key, leaf.last_lsn));
      else
        expect_same_versions(leaf, {key}, leaf.last_lsn);
    }
  }
}

}  // namespace
}  // namespace helium::layer
