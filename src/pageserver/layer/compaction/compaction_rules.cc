#include "pageserver/layer/compaction/compaction_rules.h"

#include <algorithm>

namespace helium::layer {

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

uint64_t data_weight(const KeyPartition& partition) {
  const size_t deltas = partition.top_deltas_begin();
  return std::max(deltas > 0 ? partition.stack[deltas - 1].weight : 0,
                  weight_of(std::span(partition.stack).subspan(deltas)));
}

size_t allowed_deltas(uint64_t timeline_weight, const CompactionLimits& limits) {
  constexpr size_t kAllowedDeltasMax = 22;
  size_t allowed = limits.max_deltas;
  for (uint64_t jobs = timeline_weight / limits.job_bytes; jobs >= 64 && allowed < kAllowedDeltasMax; jobs /= 4)
    allowed += 3;
  return std::max(allowed, limits.max_deltas + (timeline_weight / limits.job_bytes >= 16));
}

// Returns a factor that changes a threshold of a large timeline by up to a quarter. Under uniform writes, all
// partitions would otherwise become due at once.
double CompactionRules::variation(uint64_t seed) const {
  const double fraction = static_cast<double>(seed * 0x9E3779B97F4A7C15 >> 48) / 65536;  // Fibonacci hashing
  return allowed_deltas > limits.max_deltas ? 0.75 + fraction / 2 : 1;
}

std::vector<size_t> CompactionRules::droppable(const KeyPartition& partition) const {
  std::vector<size_t> positions;
  for (size_t i = 0, end = partition.top_deltas_begin();
       i + 1 < end && partition.stack[i].covers.last_lsn() <= retention.cutoff_lsn; ++i) {
    const LayerRange& covers = partition.stack[i].covers;
    if (retention.next_retained(covers.keys, covers.lsns.start()) >= partition.shadowed_from(i)) positions.push_back(i);
  }
  return positions;
}

bool CompactionRules::is_full(const KeyPartition& partition) const {
  const size_t earlier =
      allowed_deltas > limits.max_deltas ? (partition.keys.start.hash() >> 32) % limits.max_deltas : 0;
  return partition.top_deltas() >= allowed_deltas + limits.max_deltas - earlier;
}

bool CompactionRules::needs_image(const KeyPartition& partition, const LiveBlocks& live) const {
  const size_t deltas = partition.top_deltas_begin();
  const uint64_t old_image = deltas > 0 ? partition.stack[deltas - 1].weight : 0;
  const uint64_t current_weight = old_image + weight_of(std::span(partition.stack).subspan(deltas));
  const bool holds_blocks = partition.keys.start.is_block();
  const uint64_t new_image = holds_blocks ? live.count(partition.keys, ownership) * kPageBytes : old_image;
  const auto gain = static_cast<uint64_t>(static_cast<double>(new_image) * variation(partition.keys.start.hash()));
  return (holds_blocks && new_image == 0) || current_weight >= new_image + std::max(gain, limits.min_gain_bytes);
}

// The growth of a merge is the weight of its output divided by that of its largest input. The higher it is, the fewer
// merges a version goes through. The merge with the highest growth is due when that reaches four, or when the partition
// has too many deltas.
StackSpan CompactionRules::mergeable(const KeyPartition& partition) const {
  constexpr double kGoodGrowth = 4;
  const size_t deltas = partition.top_deltas(), end = partition.stack.size();
  if (deltas <= limits.max_deltas) return {};
  const uint64_t seed = partition.keys.start.hash() | 1;
  StackSpan best;
  double best_growth = deltas > allowed_deltas ? 0 : kGoodGrowth, sum = 0, largest = 1;
  for (size_t count = 1; count <= std::min(deltas, kJobInputsMax); ++count) {
    const LayoutEntry& oldest = partition.stack[end - count];
    sum += static_cast<double>(oldest.weight);
    largest = std::max(largest, static_cast<double>(oldest.weight));
    const double growth = sum / (largest * variation(seed * oldest.covers.last_lsn().bytes()));
    if (count == 1 || growth < best_growth) continue;
    best = {end - count, end};
    best_growth = growth;
  }
  return best;
}

StackSpan CompactionRules::prunable(const KeyPartition& partition) const {
  for (size_t begin = 0, end = 0; !retention.points.empty() && begin < partition.top_deltas_begin(); begin = ++end) {
    while (!partition.stack[end].covers.is_image()) ++end;
    if (begin == end || weight_of(std::span(partition.stack).subspan(begin, end - begin)) < limits.min_gain_bytes)
      continue;
    const uint32_t points = count_points_needing(partition, begin, retention),
                   previous_points = partition.stack[begin].pruned_point_count;
    if (points > 0 && (previous_points == 0 || 2 * points <= previous_points))
      return {begin, std::min(end, begin + kJobInputsMax)};
  }
  return {};
}

}  // namespace helium::layer
