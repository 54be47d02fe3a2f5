#include "pageserver/layer/testing/scale_runs.h"

#include <ctime>
#include "pageserver/layer/image_import.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/testing/machine.h"

namespace helium::layer::model {
namespace {

constexpr Lsn kStartLsn(1000);
constexpr uint64_t kPartitionBlocks = 8192;

template <typename T>
T must(Result<T> result) {
  if (!result) std::fprintf(stderr, "%s\n", result.error().full_text().c_str());
  CHECK(result.has_value());
  return *std::move(result);
}

StoreOptions simulated_options(Simulation& simulation) {
  StoreOptions options = StoreOptions::defaults();
  options.scheduler = nullptr;
  options.disk = std::make_shared<Machine>(simulation);
  options.random = [&simulation] { return simulation.random(); };
  return options;
}

// Counts the bytes of indexes and edit files, and stores layers without their content.
struct IndexCountingStore final : MemoryStore {
  uint64_t index_bytes = 0;
  Status put(std::string_view key, ByteView content, PutMode mode) override {
    index_bytes += content.size();
    return MemoryStore::put(key, content, mode);
  }
  Status put_from(std::string_view key, uint64_t, const ContentReader&) override {
    return MemoryStore::put(key, {}, PutMode::kReplace);
  }
};

// Gives each partition an old image, a newer one, and three deltas. A cutoff at kStartLsn + n frees n of the old
// images.
void invent_layers(TimelineIndex& index, uint64_t blocks) {
  const uint64_t count = blocks / kPartitionBlocks, weight = kPartitionBlocks * kPageBytes;
  index.disk_consistent_lsn = kStartLsn + (count + 10);
  for (uint64_t p = 0; p < count; ++p) {
    const size_t number = index.layout.partitions.size() - 1;
    if (p + 1 < count) index.layout.split(ZeroTable::block((p + 1) * kPartitionBlocks), nullptr);
    for (uint64_t i = 0; i < 5; ++i) {
      const uint64_t shift = i < 2 ? 0 : 2 * (i - 1);  // Newer deltas are smaller, so more partitions share their file.
      const Lsn lsn = kStartLsn + (i < 2 ? i * (p + 1) : count + i);
      const LayerRange covers{i < 2 ? LayerKind::kImage : LayerKind::kDelta, index.layout.partitions[number].keys,
                              LsnRange(lsn, lsn + 1)};
      index.layout.insert(
          {covers,
           LayerDesc{{covers.kind, KeyRange::all(), covers.lsns}, 0, new_layer_id((p >> shift) * 5 + i), weight},
           weight >> shift});
    }
  }
}

}  // namespace

Key ZeroTable::block(uint64_t number) {
  return Key::rel_block({1663, 5, 16384, pg::Fork::kMain}, static_cast<uint32_t>(number));
}

Result<LiveBlocks> ZeroTable::live_blocks(const KeyRange&, Lsn) const {
  LiveBlocks live;
  live.add({block(0), block(blocks)});
  return live;
}

CompactionCost run_scaled_store(const ScaledWorkload& workload) {
  constexpr uint64_t kPages = 128, kRecordWeight = 256;
  const uint64_t blocks = workload.partitions * kPages, size = blocks * kPageBytes,
                 job_bytes = size / (workload.gigabytes * 4);
  const auto total_records = static_cast<uint64_t>(workload.rounds * static_cast<double>(size / kRecordWeight));
  CHECK(job_bytes >= kRecordWeight);
  ZeroTable table;
  table.blocks = workload.writes == Writes::kAppending ? blocks + total_records * kRecordWeight / kPageBytes : blocks;
  Simulation simulation;
  StoreOptions options = simulated_options(simulation);
  // One flush stands for four.
  options.limits = {.level0_files = 1,
                    .partition_bytes = kPages * kPageBytes,
                    .job_bytes = job_bytes,
                    .min_gain_bytes = job_bytes / 256,
                    .remembered_items = 0};
  const auto store = must(TimelineStore::create("t", {.start_lsn = kStartLsn, .store = options}));
  const auto import = must(store->writer().begin_import());
  for (uint64_t n = 0; n < blocks; ++n) must(import->add(ZeroTable::block(n), ValueKind::kImage, Bytes(kPageBytes)));
  must(import->finish({}));
  store->set_interpreter(&table);

  Layout counted = store->index()->layout;
  std::set<uint64_t> seen;
  for (const LayerDesc& layer : counted.layers()) seen.insert(layer.id);
  const auto newly_written = [&] {
    const Layout before = std::exchange(counted, store->index()->layout);
    uint64_t bytes = 0;
    counted.for_each_changed_entry(before, [&](const LayoutEntry& entry, int) {
      if (seen.insert(entry.layer->id).second) bytes += entry.layer->weight;
    });
    return static_cast<double>(bytes) / static_cast<double>(size);
  };
  const auto block_of = [&](uint64_t record) {
    if (workload.writes == Writes::kAppending) return blocks + record * kRecordWeight / kPageBytes;
    if (workload.writes == Writes::kSkewed) return simulation.below(record % 10 == 0 ? blocks : blocks / 10);
    return record % workload.partitions * kPages +
           record / workload.partitions % kPages;  // Each job reaches all partitions.
  };
  const Bytes record(kRecordWeight - kEntryHeaderSize);
  CompactionCost cost;
  for (uint64_t records = 0; records < total_records;) {
    for (uint64_t i = 0; i < job_bytes / kRecordWeight; ++i) {
      const Put put{ZeroTable::block(block_of(records++)), ValueKind::kRecord, false, record};
      must(store->writer().write(kStartLsn + records, {&put, 1}));
    }
    must(store->writer().freeze(kStartLsn + records, {}));
    must(store->writer().flush_and_wait());
    if (const uint64_t retained = size / kRecordWeight / 2; records > retained && records % (retained / 8) == 0)
      must(store->history().advance_gc_cutoff(kStartLsn + (records - retained), 0));
    const double flushed = newly_written();
    double rewritten = 0;
    while (!(workload.is_saturated && counted.level0.empty()) && must(store->compactor().run_job({})))
      rewritten += newly_written();
    cost.amplification += (flushed + rewritten) / workload.rounds;
    cost.pause_gb = std::max(cost.pause_gb, (rewritten - flushed) * static_cast<double>(workload.gigabytes));
    for (const KeyPartition& partition : counted.partitions)
      cost.deltas = std::max(cost.deltas, partition.top_deltas());
  }
  return cost;
}

CompactionCost run_picker(const ScaledWorkload& workload) {
  const CompactionLimits limits{.level0_files = 1, .partition_bytes = (workload.gigabytes << 30) / workload.partitions};
  const uint64_t blocks = limits.partition_bytes / kPageBytes;
  TimelineIndex index{.disk_consistent_lsn = kStartLsn};
  const auto entry = [&](LayerKind kind, uint64_t weight, Lsn lsn) {
    return LayoutEntry{{kind, KeyRange::all(), LsnRange(lsn, lsn + 1)}, std::nullopt, weight};
  };
  Partitions& partitions = index.layout.partitions = {};
  for (uint64_t i = 0; i < workload.partitions; ++i)
    partitions.push_back({{i == 0 ? Key() : ZeroTable::block(i * blocks), ZeroTable::block((i + 1) * blocks)},
                          {entry(LayerKind::kImage, limits.partition_bytes, kStartLsn)}});
  LiveBlocks live;
  live.add({ZeroTable::block(0), ZeroTable::block(workload.partitions * blocks)});
  CompactionPicker picker;
  CompactionCost cost;
  const double total = workload.rounds * static_cast<double>(workload.gigabytes << 30);
  for (uint64_t ingested = 0, pause = 0; static_cast<double>(ingested) < total;) {
    const auto job = workload.is_saturated && index.layout.level0.empty()
                         ? std::nullopt
                         : picker.pick({index, limits, {}, {}, [&] { return &live; }});
    uint64_t written = 0;
    if (!job) {
      index.disk_consistent_lsn = index.disk_consistent_lsn + 1;
      index.layout.level0.push_back(entry(LayerKind::kDelta, written = limits.job_bytes, index.disk_consistent_lsn));
    } else if (job->kind == JobSpec::Kind::kLevel0) {
      index.layout.level0.clear();
      const LayoutEntry delta =
          entry(LayerKind::kDelta, limits.job_bytes / workload.partitions, index.disk_consistent_lsn);
      for (size_t i = 0; i < partitions.size(); ++i) {
        std::vector<LayoutEntry>& stack = partitions.edit(i).stack;
        cost.deltas = std::max(cost.deltas, stack.size());
        stack.push_back(delta);
      }
      ingested += written = limits.job_bytes;
      pause = 0;
    } else {
      for (const StackPart& part : job->parts) {
        std::vector<LayoutEntry>& stack = partitions.edit(part.partition).stack;
        const bool is_image = job->kind == JobSpec::Kind::kImage;
        stack[part.begin] =
            entry(is_image ? LayerKind::kImage : LayerKind::kDelta,
                  is_image ? limits.partition_bytes : weight_of(entries_of(index.layout, part)), index.compacted_lsn());
        stack.resize(part.begin + 1);
        written += stack.back().weight;
      }
      cost.pause_gb = std::max(cost.pause_gb, static_cast<double>(pause += written) / (1 << 30));
    }
    cost.amplification += static_cast<double>(written) / total;
  }
  return cost;
}

IndexCost run_index_changes(uint64_t gigabytes) {
  constexpr int kChanges = 12;
  ZeroTable table;
  table.blocks = (gigabytes << 30) / kPageBytes;
  Simulation simulation;
  const auto objects = std::make_shared<IndexCountingStore>();
  StoreOptions options;
  const auto attach_on_new_disk = [&] {
    options = simulated_options(simulation);
    options.limits.remembered_items = 0;
    options.remote = std::make_shared<RemoteTenant>(objects, TenantId());
    must(options.disk->make_dirs("timelines"));
    auto tenant = std::make_unique<TenantStore>("", options, "a");
    must(tenant->attach(TenantStore::AttachMode::kTakeOver));
    return tenant;
  };
  auto tenant = attach_on_new_disk();
  auto store = must(tenant->create({TimelineId{{1}}, kStartLsn}));
  must(store->update_index([&](TimelineIndex& index) { invent_layers(index, table.blocks); }));
  must(store->writer().freeze(store->disk_consistent_lsn(), {}));
  must(store->writer().flush_and_wait());
  store->set_interpreter(&table);
  const auto finish_work = [&] {
    while (must(store->compactor().run_job({}))) {
    }
    must(store->remote().upload());
  };
  finish_work();

  IndexCost cost{store->stats().delta_layers + store->stats().image_layers, objects->index_bytes};
  const auto measure = [&](ChangeCost& change_cost, const std::function<Status()>& change) {
    objects->index_bytes = options.counters->index_bytes = options.counters->examined_partitions = 0;
    const std::clock_t start = std::clock();
    must(change());
    finish_work();
    change_cost.cpu_ms += 1e3 * static_cast<double>(std::clock() - start) / CLOCKS_PER_SEC / kChanges;
    change_cost.disk_bytes = std::max(change_cost.disk_bytes, options.counters->index_bytes.load());
    change_cost.uploaded_bytes = std::max(change_cost.uploaded_bytes, objects->index_bytes);
    change_cost.examined_partitions =
        std::max(change_cost.examined_partitions, options.counters->examined_partitions.load());
  };
  for (uint64_t i = 1; i <= kChanges; ++i) {
    const Lsn lsn = store->disk_consistent_lsn() + 8;
    for (uint64_t n = 0; n < 80; ++n) {  // The edits of all jobs together almost fill the index.
      const Put put{ZeroTable::block((i * 80 + n) * kPartitionBlocks * 37 % table.blocks), ValueKind::kRecord, false,
                    as_bytes("record")};
      must(store->writer().write(lsn, {&put, 1}));
    }
    must(store->writer().freeze(lsn, {}));
    measure(cost.flush, [&] { return store->writer().flush_and_wait(); });
    measure(cost.lease, [&] { return store->history().lease({lsn, INT64_MAX}); });
    measure(cost.job, [&] { return must(store->compactor().run_job({.compact_upto_lsn = lsn})), Status(); });
    measure(cost.cutoff, [&] { return store->history().advance_gc_cutoff(kStartLsn + i, 0); });
  }
  const TimelineIndex expected = *store->index();
  CHECK(expected.layout.layers().size() ==
        cost.layers);  // Each job has added a layer, and each cutoff has removed one.
  must(tenant->create({TimelineId{{2}}, expected.disk_consistent_lsn, store, expected.disk_consistent_lsn}));
  CHECK(must(read_index(*options.disk, "timelines/" + to_string(expected.timeline_id))) == expected);
  store.reset();
  tenant.reset();
  CHECK(*attach_on_new_disk()->members().at(1).store->ancestor()->index() == expected);
  return cost;
}

}  // namespace helium::layer::model
