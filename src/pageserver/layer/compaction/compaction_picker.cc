#include "pageserver/layer/compaction/compaction_picker.h"

#include <algorithm>
#include <unordered_map>

namespace helium::layer {
namespace {

constexpr size_t kJobInputsMax = 32;

class CompactionPicker {
 public:
  explicit CompactionPicker(const PickerInput& input)
      : input_(input),
        index_(input.index),
        limits_(input.limits),
        partitions_(index_.layout.partitions),
        allowed_deltas_(allowed_deltas(index_.layout, limits_)) {}

  std::optional<JobSpec> drop() const {
    if (input_.failed_jobs.drops) return std::nullopt;
    JobSpec job{JobSpec::Kind::kDrop};
    for (size_t c = 0; c < partitions_.size(); ++c) {
      const KeyPartition& partition = partitions_[c];
      for (size_t i = 0;
           i < partition.stack.size() && partition.stack[i].covers.last_lsn() <= index_.retention.cutoff_lsn; ++i) {
        const LayerRange& covers = partition.stack[i].covers;
        if (index_.retention.next_retained(covers.keys, covers.lsns.start()) >= partition.shadowed_from(i))
          job.parts.push_back({c, i, i + 1});
      }
    }
    return job.parts.empty() ? std::nullopt : std::optional(job);
  }

  std::optional<JobSpec> level0() const {
    const std::span files(index_.layout.level0);
    if (files.empty() || input_.failed_jobs.level0) return std::nullopt;
    if (files.size() < limits_.level0_files &&
        index_.compacted_lsn() >= std::max(index_.retention.cutoff_lsn, input_.compact_upto_lsn)) {
      return std::nullopt;
    }
    if (std::ranges::any_of(partitions_,
                            [&](const KeyPartition& each) { return is_full(each) && !is_skipped(each); })) {
      // Ingest waits for these partitions, so the work in all others can wait.
      CompactionPicker urgent = *this;
      urgent.only_full_partitions_ = true;
      const std::optional<JobSpec> job = urgent.image();
      return job ? job : urgent.merge();
    }
    size_t count = 1;
    while (count < std::min(files.size(), kJobInputsMax) && weight_of(files.first(count)) < limits_.job_bytes) ++count;
    return JobSpec{JobSpec::Kind::kLevel0, {}, count};
  }

  std::optional<JobSpec> image() const {
    if (index_.compacted_lsn() < index_.retention.cutoff_lsn) return std::nullopt;
    for (size_t c = 0; c < partitions_.size(); ++c) {
      if (!is_skipped(partitions_[c]) && needs_image(partitions_[c]))
        return JobSpec{JobSpec::Kind::kImage, {{c, 0, 0}}};
    }
    return std::nullopt;
  }

  // Picks a job for key partitions with too many deltas above their newest image. It merges the newest deltas, and
  // includes the next older delta as long as the selected ones together are at least half its size. This way a version
  // is rewritten only a few times. A large timeline prefers similar_deltas().
  std::optional<JobSpec> merge() const {
    return combine_partitions([&](const KeyPartition& partition) -> Span {
      if (partition.top_deltas() <= limits_.max_deltas) return {};
      const size_t lowest = partition.top_deltas_begin();
      if (const Span similar = is_large() ? similar_deltas(partition) : Span(); similar.begin != similar.end)
        return similar;
      if (partition.top_deltas() <= allowed_deltas_) return {};
      size_t begin = lowest + allowed_deltas_ - 1;
      while (begin > lowest &&
             2 * weight_of(std::span(partition.stack).subspan(begin)) >= partition.stack[begin - 1].weight)
        --begin;
      return {begin, std::min(partition.stack.size(), begin + kJobInputsMax)};
    });
  }

  // Picks a job that shrinks old deltas which are needed only for branch points and leases before the GC cutoff, by
  // keeping just the versions that are visible at those LSNs. A delta is pruned once, and again whenever half of those
  // LSNs have been released.
  std::optional<JobSpec> prune() const {
    return combine_partitions([&](const KeyPartition& partition) -> Span {
      for (size_t begin = 0, end = 0; begin < partition.top_deltas_begin(); begin = ++end) {
        while (!partition.stack[end].covers.is_image()) ++end;
        if (begin == end || weight_of(std::span(partition.stack).subspan(begin, end - begin)) < limits_.min_gain_bytes)
          continue;
        const uint32_t points = count_points_needing(partition, begin, index_.retention),
                       previous_points = partition.stack[begin].pruned_point_count;
        if (points > 0 && (previous_points == 0 || 2 * points <= previous_points))
          return {begin, std::min(end, begin + kJobInputsMax)};
      }
      return {};
    });
  }

  // Picks a job that copies the used parts of a layer file into a new file if they are less than half of it, so that
  // the old file can be deleted.
  std::optional<JobSpec> repack() const {
    std::unordered_map<uint64_t, uint64_t> used;
    index_.layout.for_each_entry([&](const LayoutEntry& entry) {
      if (entry.layer) used[entry.layer->identity()] += entry.weight;
    });
    return combine_partitions([&](const KeyPartition& partition) -> Span {
      for (size_t i = 0; i < partition.stack.size(); ++i) {
        const std::optional<LayerDesc>& layer = partition.stack[i].layer;
        if (layer && layer->weight >= limits_.min_gain_bytes && 2 * used[layer->identity()] < layer->weight)
          return {i, i + 1};
      }
      return {};
    });
  }

 private:
  struct Span {
    size_t begin = 0, end = 0;
  };

  bool is_large() const { return allowed_deltas_ > limits_.max_deltas; }
  bool is_full(const KeyPartition& partition) const {
    const size_t variation = is_large() ? (partition.keys.start.hash() >> 32) % limits_.max_deltas : 0;
    return partition.top_deltas() >= allowed_deltas_ + limits_.max_deltas - variation;
  }
  bool is_skipped(const KeyPartition& partition) const {
    return input_.failed_jobs.partitions.contains(partition.keys.start) ||
           (only_full_partitions_ && !is_full(partition));
  }

  // Changes a threshold by up to a quarter. Under uniform writes, all partitions would otherwise become due at once.
  uint64_t varied(uint64_t weight, uint64_t seed) const {
    const double fraction = static_cast<double>(seed * 0x9E3779B97F4A7C15 >> 48) / 65536;  // Fibonacci hashing
    return is_large() ? static_cast<uint64_t>(static_cast<double>(weight) * (0.75 + fraction / 2)) : weight;
  }

  // Returns the longest run of the newest deltas that weighs about four times as much as its largest. Each merge of a
  // version then multiplies the size of its delta, so the number of merges grows with the logarithm of the timeline's
  // size.
  Span similar_deltas(const KeyPartition& partition) const {
    Span found;
    const uint64_t seed = partition.keys.start.hash() | 1;
    uint64_t sum = 0, largest = 1;
    for (size_t end = partition.stack.size(), begin = end, lowest = partition.top_deltas_begin();
         begin > lowest && end - begin < kJobInputsMax;) {
      sum += partition.stack[--begin].weight;
      largest = std::max(largest, partition.stack[begin].weight);
      if (sum << 10 >= largest * varied(4 << 10, seed * partition.stack[begin].covers.last_lsn().bytes()))
        found = {begin, end};
    }
    return found;
  }

  // Builds one merge job from the layout entries that `due` selects in each key partition, until there is enough data
  // for one output file. A file holds either only deltas or only images at one LSN, so entries that do not match the
  // first selection are left for a later job.
  std::optional<JobSpec> combine_partitions(const std::function<Span(const KeyPartition&)>& due) const {
    JobSpec job{JobSpec::Kind::kMerge};
    uint64_t weight = 0;
    for (size_t c = 0; c < partitions_.size() && weight < limits_.partition_bytes; ++c) {
      const Span span = is_skipped(partitions_[c]) ? Span() : due(partitions_[c]);
      if (span.begin == span.end) continue;
      const LayerRange& next = partitions_[c].stack[span.begin].covers;
      const LayerRange& first = job.parts.empty() ? next : entries_of(index_.layout, job.parts[0])[0].covers;
      if (next.kind != first.kind || (next.is_image() && next.lsns != first.lsns)) continue;
      job.parts.push_back({c, span.begin, span.end});
      weight += weight_of(entries_of(index_.layout, job.parts.back()));
    }
    return job.parts.empty() ? std::nullopt : std::optional(job);
  }

  // A key partition needs a new image layer when its newest image and the later deltas together are twice as large as
  // the new image would be. That happens after many changes, or after a relation is dropped.
  bool needs_image(const KeyPartition& partition) const {
    const size_t deltas = partition.top_deltas_begin();
    const LayoutEntry* image = deltas > 0 ? &partition.stack[deltas - 1] : nullptr;
    if (keeps_whole_history(partition.keys) || (image && image->covers.last_lsn() == index_.compacted_lsn()))
      return false;
    if (!image && deep_reads_justify_images()) return true;
    if (partition.top_deltas() == 0 && (!image || !image->layer)) return false;
    const LiveBlocks* live = input_.live_blocks();
    if (live == nullptr) return false;
    if (partition.top_deltas() > 0 && partition.stack[deltas].covers.lsns.start() <= input_.image_upto_lsn) return true;

    const uint64_t old_image = image ? image->weight : 0;
    const uint64_t current_weight = old_image + weight_of(std::span(partition.stack).subspan(deltas));
    const bool holds_blocks = partition.keys.start.is_block();
    const uint64_t new_image = holds_blocks ? live->count(partition.keys) * kPageBytes : old_image;
    return (holds_blocks && new_image == 0) ||
           current_weight >=
               new_image + std::max(varied(new_image, partition.keys.start.hash()), limits_.min_gain_bytes);
  }

  // Returns true if a branch should get its own image layers, so that its reads need not search its ancestors. Creating
  // the images costs one such search per page, so this waits until reads have already cost that much.
  bool deep_reads_justify_images() const {
    if (input_.deep_reads < limits_.deep_reads) return false;
    const LiveBlocks* live = input_.live_blocks();
    return live != nullptr && input_.deep_reads >= live->count(KeyRange::all());
  }

  const PickerInput& input_;
  const TimelineIndex& index_;
  const CompactionLimits& limits_;
  const std::vector<KeyPartition>& partitions_;
  const size_t allowed_deltas_;
  bool only_full_partitions_ = false;
};

}  // namespace

const char* to_string(JobSpec::Kind kind) {
  constexpr const char* kNames[] = {"drop", "level0", "image", "merge"};
  return kNames[static_cast<int>(kind)];
}

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part) {
  return std::span(layout.partitions[part.partition].stack).subspan(part.begin, part.end - part.begin);
}

uint64_t weight_of(std::span<const LayoutEntry> entries) {
  uint64_t weight = 0;
  for (const LayoutEntry& entry : entries) weight += entry.weight;
  return weight;
}

uint32_t count_points_needing(const KeyPartition& partition, size_t i, const Retention& retention) {
  const Lsn shadowed_from = partition.shadowed_from(i);
  if (shadowed_from > retention.cutoff_lsn) return 0;
  uint32_t points = 0;
  for (Lsn lsn = partition.stack[i].covers.lsns.start();
       (lsn = retention.next_retained(partition.keys, lsn)) < shadowed_from; lsn = lsn + 1)
    ++points;
  return points;
}

size_t allowed_deltas(const Layout& layout, const CompactionLimits& limits) {
  constexpr size_t kAllowedDeltasMax = 22;
  uint64_t weight = 0;  // It estimates the live data, and changes little when an image replaces deltas.
  for (const KeyPartition& partition : layout.partitions) {
    const size_t deltas = partition.top_deltas_begin();
    weight += std::max(deltas > 0 ? partition.stack[deltas - 1].weight : 0,
                       weight_of(std::span(partition.stack).subspan(deltas)));
  }
  size_t allowed = limits.max_deltas;
  for (uint64_t jobs = weight / limits.job_bytes; jobs >= 64 && allowed < kAllowedDeltasMax; jobs /= 4) allowed += 3;
  return allowed;
}

std::optional<JobSpec> pick_compaction(const PickerInput& input) {
  if (input.index.is_archived()) return std::nullopt;
  const CompactionPicker picker(input);
  for (const auto rule : {&CompactionPicker::drop, &CompactionPicker::level0, &CompactionPicker::image,
                          &CompactionPicker::merge, &CompactionPicker::prune, &CompactionPicker::repack}) {
    if (std::optional<JobSpec> job = (picker.*rule)()) return job;
  }
  return std::nullopt;
}

}  // namespace helium::layer
