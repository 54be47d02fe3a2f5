#include "pageserver/layer/compaction/compaction_picker.h"

#include <algorithm>

namespace helium::layer {
namespace {

bool is_excluded(const PickerInput& input, const KeyPartition& partition) {
  return input.running.overlaps(partition.keys) || input.failed.overlaps(partition.keys);
}

bool has_image_at(const KeyPartition& partition, Lsn lsn) {
  return !partition.stack.empty() && partition.top_deltas() == 0 && partition.stack.back().covers.last_lsn() == lsn;
}

bool has_unfiltered_level0(const PickerInput& input) {
  return std::ranges::any_of(input.index.layout.level0, [&](const LayoutEntry& entry) {
    return entry.layer->is_unfiltered(input.ownership.striping.count);
  });
}

JobSpec image_job(size_t partition) { return {JobSpec::Kind::kImage, {{partition, 0, 0}}}; }

std::optional<JobSpec> unless_empty(JobSpec job) {
  return job.parts.empty() ? std::nullopt : std::optional(std::move(job));
}

}  // namespace

const char* to_string(JobSpec::Kind kind) {
  constexpr const char* kNames[] = {"drop", "level0", "image", "merge"};
  return kNames[static_cast<int>(kind)];
}

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part) {
  return std::span(layout.partitions[part.partition].stack).subspan(part.begin, part.end - part.begin);
}

std::optional<JobSpec> CompactionPicker::pick(const PickerInput& input) {
  if (input.index.is_archived() && input.ownership.striping.count == 1) return std::nullopt;
  update(input);
  if (input.index.is_archived()) return filter(input);
  std::optional<JobSpec> job = drop(input);
  if (job) return job;
  // A split waits for filter jobs and ingest waits for level 0 jobs, so they take turns.
  if (std::exchange(was_filter_job_, false)) job = level0(input);
  if (!job) {
    job = filter(input);
    was_filter_job_ = job.has_value();
  }
  if (!job) job = level0(input);
  if (!job) job = image(input);
  if (!job) job = merge(input, mergeable_, &CompactionRules::mergeable);
  if (!job) job = merge(input, prunable_, &CompactionRules::prunable);
  return job ? job : repack(input);
}

// --- following the index ---

void CompactionPicker::update(const PickerInput& input) {
  if (rules_.ownership != input.ownership) *this = {};
  rules_.ownership = input.ownership;
  const Partitions previous = std::exchange(layout_.partitions, input.index.layout.partitions);
  const std::vector<PartitionChange> changes = partition_changes(previous, layout_.partitions);
  rules_.limits = input.limits;
  for (const PartitionChange& change : changes) {
    const StackChange stack = change.stack();
    for (const LayoutEntry& entry : stack.removed) count_use(entry, -1);
    for (const LayoutEntry& entry : stack.added) count_use(entry, 1);
    if (change.before) weight_ -= data_weight(*change.before);
    if (change.after)
      weight_ += data_weight(*change.after);
    else
      for (PartitionSet* each : {&droppable_, &full_, &mergeable_, &prunable_, &image_due_})
        each->erase(change.before->keys.start);
  }

  const Retention& retention = input.index.retention;
  const size_t allowed = allowed_deltas(weight_, input.limits);
  const bool has_released_points = !std::includes(retention.points.begin(), retention.points.end(),
                                                  rules_.retention.points.begin(), rules_.retention.points.end());
  rules_.retention = retention;
  if (std::exchange(rules_.allowed_deltas, allowed) != allowed || has_released_points) {
    for (const KeyPartition& partition : layout_.partitions) examine(partition);
  } else {
    for (const PartitionChange& change : changes)
      if (change.after) examine(*change.after);
  }
  while (!awaited_cutoffs_.empty() && awaited_cutoffs_.begin()->first <= retention.cutoff_lsn)
    examine(partition_at(awaited_cutoffs_.extract(awaited_cutoffs_.begin()).value().second));

  if (std::exchange(compacted_lsn_, input.index.compacted_lsn()) != input.index.compacted_lsn())
    for (const Key& key : std::exchange(just_imaged_, {})) image_candidates_.push_back(key);
  if (image_candidates_.size() >
      4 * layout_.partitions.size()) {  // Under constant ingest, nothing else removes duplicates.
    image_candidates_.clear();
    recheck_images(KeyRange::all());
  }
}

void CompactionPicker::examine(const KeyPartition& partition) {
  ++examined_;
  const Key& key = partition.keys.start;
  const auto set_member = [&](PartitionSet& partitions, bool is_due) {
    if (is_due)
      partitions.insert(key);
    else
      partitions.erase(key);
  };
  set_member(droppable_, !rules_.droppable(partition).empty());
  set_member(full_, rules_.is_full(partition));
  set_member(mergeable_, !rules_.mergeable(partition).empty());
  set_member(prunable_, !rules_.prunable(partition).empty());
  image_candidates_.push_back(key);
  // The cutoff matters to a partition only when it reaches an image, which supersedes the entries below.
  for (size_t i = 1, end = partition.top_deltas_begin(); i < end; ++i) {
    const LayerRange& covers = partition.stack[i].covers;
    if (!covers.is_image() || covers.last_lsn() <= rules_.retention.cutoff_lsn) continue;
    awaited_cutoffs_.insert({covers.last_lsn(), key});
    break;
  }
}

void CompactionPicker::recheck_images(const KeyRange& keys) {
  const Partitions& partitions = layout_.partitions;
  for (size_t i = layout_.partition_of(keys.start); i < partitions.size() && partitions[i].keys.start < keys.end; ++i)
    image_candidates_.push_back(partitions[i].keys.start);
}

void CompactionPicker::count_use(const LayoutEntry& entry, int sign) {
  used_weight_ += sign * static_cast<int64_t>(entry.weight);
  if (entry.layer && entry.layer->is_unfiltered(rules_.ownership.striping.count)) {
    FileUse& unfiltered = unfiltered_files_[entry.layer->identity()];
    unfiltered = {entry.layer->range.keys.start, unfiltered.entries + sign};
    if (unfiltered.entries == 0) unfiltered_files_.erase(entry.layer->identity());
  }
  if (!entry.layer || entry.layer->weight < rules_.limits.min_gain_bytes) return;
  const uint64_t identity = entry.layer->identity();
  const auto file_weight = static_cast<int64_t>(entry.layer->weight);
  FileUse& use = file_uses_[identity];
  const auto is_sparse = [&] { return use.entries > 0 && 2 * use.used_weight < file_weight; };
  const auto rank = [&] {
    return std::pair(static_cast<double>(use.used_weight) / static_cast<double>(file_weight), identity);
  };
  if (is_sparse()) {
    sparse_files_.erase(rank());
    wasted_weight_ -= file_weight - use.used_weight;
  }
  use = {entry.layer->range.keys.start, use.entries + sign,
         use.used_weight + sign * static_cast<int64_t>(entry.weight)};
  if (is_sparse()) {
    sparse_files_.insert(rank());
    wasted_weight_ += file_weight - use.used_weight;
  }
  if (use.entries == 0) file_uses_.erase(identity);
}

// --- choosing jobs ---

std::optional<JobSpec> CompactionPicker::drop(const PickerInput& input) {
  if (input.failed.drops || input.running.drops) return std::nullopt;
  JobSpec job{JobSpec::Kind::kDrop};
  for (const Key& key : droppable_) {
    const size_t number = layout_.partition_of(key);
    if (input.running.overlaps(layout_.partitions[number].keys)) continue;
    for (const size_t i : rules_.droppable(layout_.partitions[number])) job.parts.push_back({number, i, i + 1});
  }
  return unless_empty(std::move(job));
}

std::optional<JobSpec> CompactionPicker::level0(const PickerInput& input) {
  const std::span files(input.index.layout.level0);
  if (files.empty() || input.failed.level0) return std::nullopt;
  if (files.size() < input.limits.level0_files && !has_unfiltered_level0(input) &&
      compacted_lsn_ >= std::max(rules_.retention.cutoff_lsn, input.compact_upto_lsn))
    return std::nullopt;
  if (std::ranges::any_of(full_, [&](const Key& key) { return !input.failed.overlaps(partition_at(key).keys); })) {
    // Ingest waits for these partitions, so they come first.
    return merge(input, full_, &CompactionRules::mergeable);
  }
  if (input.running.level0) return std::nullopt;
  size_t count = 1;
  while (count < std::min(files.size(), kJobInputsMax) && weight_of(files.first(count)) < input.limits.job_bytes)
    ++count;
  return JobSpec{JobSpec::Kind::kLevel0, {}, count};
}

bool CompactionPicker::needs_image(const PickerInput& input, const KeyPartition& partition) {
  ++examined_;
  const size_t deltas = partition.top_deltas_begin();
  const LayoutEntry* image = deltas > 0 ? &partition.stack[deltas - 1] : nullptr;
  if (compacted_lsn_ < rules_.retention.cutoff_lsn || keeps_whole_history(partition.keys) ||
      has_image_at(partition, compacted_lsn_))
    return false;
  if (!image && wants_own_images_) return input.live_blocks() != nullptr;
  if (partition.top_deltas() == 0 && (!image || !image->layer)) return false;
  has_read_live_blocks_ = true;
  const LiveBlocks* live = input.live_blocks();
  if (live == nullptr) return false;
  if (partition.top_deltas() > 0 && partition.stack[deltas].covers.lsns.start() <= input.image_upto_lsn) return true;
  return rules_.needs_image(partition, *live);
}

std::optional<JobSpec> CompactionPicker::image(const PickerInput& input) {
  if (compacted_lsn_ < rules_.retention.cutoff_lsn) return std::nullopt;
  const bool has_deep_reads = !wants_own_images_ && input.deep_reads >= input.limits.deep_reads;
  has_read_live_blocks_ |= has_deep_reads;
  if (has_read_live_blocks_) {
    const LiveBlocks* live = input.live_blocks();  // This also reports the blocks that were removed.
    if (live == nullptr) return std::nullopt;
    // With its own images, a branch's reads need not search its ancestors. Creating the images costs one such search
    // per page, so this waits until reads have already cost that much.
    if (has_deep_reads && input.deep_reads >= live->count(KeyRange::all(), input.ownership)) {
      wants_own_images_ = true;
      recheck_images(KeyRange::all());
    }
  }
  while (!image_candidates_.empty()) {  // The first call of live_blocks() adds candidates.
    const Key key = image_candidates_.back();
    image_candidates_.pop_back();
    const KeyPartition& partition = partition_at(key);
    if (has_image_at(partition, compacted_lsn_))
      just_imaged_.insert(key);
    else if (needs_image(input, partition))
      image_due_.insert(partition.keys.start);
  }
  for (auto key = image_due_.begin(); key != image_due_.end();) {
    if (is_excluded(input, partition_at(*key)))
      ++key;
    else if (needs_image(input, partition_at(*key)))
      return image_job(layout_.partition_of(*key));
    else
      key = image_due_.erase(key);
  }
  for (size_t i = 0; input.image_upto_lsn.is_valid() && i < layout_.partitions.size(); ++i) {
    if (!is_excluded(input, layout_.partitions[i]) && needs_image(input, layout_.partitions[i])) return image_job(i);
  }
  return std::nullopt;
}

// Builds one job from the deltas that `rule` selects in several partitions, until there is enough data for one output
// file. If one of them needs an image, that comes first, because it may make the merge unnecessary.
std::optional<JobSpec> CompactionPicker::merge(const PickerInput& input, const PartitionSet& due,
                                               StackSpan (CompactionRules::*rule)(const KeyPartition&) const) {
  JobSpec job{JobSpec::Kind::kMerge};
  uint64_t weight = 0;
  for (auto key = due.begin(); key != due.end() && weight < input.limits.partition_bytes; ++key) {
    const size_t number = layout_.partition_of(*key);
    const KeyPartition& partition = layout_.partitions[number];
    if (is_excluded(input, partition)) continue;
    if (needs_image(input, partition)) return image_job(number);
    const StackSpan span = (rules_.*rule)(partition);
    if (span.empty()) continue;
    job.parts.push_back({number, span.begin, span.end});
    weight += weight_of(entries_of(layout_, job.parts.back()));
  }
  return unless_empty(std::move(job));
}

// Picks a job that copies the used parts of the emptiest file, so that the file can be deleted. It waits until such
// files waste a noticeable part of the timeline, because merges soon free most of them anyway.
std::optional<JobSpec> CompactionPicker::repack(const PickerInput& input) {
  constexpr int64_t kUsedBytesPerWastedByte = 8;
  if (wasted_weight_ * kUsedBytesPerWastedByte < used_weight_) return std::nullopt;
  std::optional<JobSpec> job;
  size_t attempts = kJobInputsMax;  // This bounds the search if most partitions are excluded.
  for (auto file = sparse_files_.begin(); file != sparse_files_.end() && !job && attempts-- > 0; ++file)
    job = rewrite_file(input, file->second, file_uses_.at(file->second));
  return job;
}

// Picks a job for a file that may have foreign keys. No special kind of job is needed, because every job omits them.
std::optional<JobSpec> CompactionPicker::filter(const PickerInput& input) {
  std::optional<JobSpec> job = has_unfiltered_level0(input) ? level0(input) : std::nullopt;
  size_t attempts = input.running.ranges.empty() ? SIZE_MAX : kJobInputsMax;
  for (auto file = unfiltered_files_.begin(); file != unfiltered_files_.end() && !job && attempts-- > 0; ++file)
    job = rewrite_file(input, file->first, file->second);
  return job;
}

// Builds a job that copies the entries of one file, except those in excluded partitions.
std::optional<JobSpec> CompactionPicker::rewrite_file(const PickerInput& input, uint64_t identity, FileUse use) {
  JobSpec job{JobSpec::Kind::kMerge};
  for (size_t number = layout_.partition_of(use.first_key); use.entries > 0; ++number, ++examined_) {
    const KeyPartition& partition = layout_.partitions[number];
    for (size_t i = 0; i < partition.stack.size(); ++i) {
      if (!partition.stack[i].layer || partition.stack[i].layer->identity() != identity) continue;
      --use.entries;
      if (!is_excluded(input, partition) && (job.parts.empty() || job.parts.back().partition != number))
        job.parts.push_back({number, i, i + 1});
    }
  }
  return unless_empty(std::move(job));
}

}  // namespace helium::layer
