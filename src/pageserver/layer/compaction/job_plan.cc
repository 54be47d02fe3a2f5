#include "pageserver/layer/compaction/job_plan.h"

#include <algorithm>
#include <unordered_map>

namespace helium::layer {
namespace {

constexpr size_t kJobInputsMax = 32;

class Planner {
 public:
  explicit Planner(const JobFacts& facts)
      : facts_(facts), index_(facts.index), limits_(facts.limits), columns_(index_.layout.columns) {}

  std::optional<Job> drop() const {
    if (facts_.trouble.drops) return std::nullopt;
    Job job{Job::Kind::kDrop};
    for (size_t c = 0; c < columns_.size(); ++c) {
      const Column& column = columns_[c];
      for (size_t i = 0; i < column.stack.size() && column.stack[i].covers.last_lsn() <= index_.retention.cutoff_lsn; ++i) {
        const LayerRange& covers = column.stack[i].covers;
        if (index_.retention.next_retained(covers.keys, covers.lsns.start()) >= column.hidden_from(i))
          job.parts.push_back({c, i, i + 1});
      }
    }
    return job.parts.empty() ? std::nullopt : std::optional(job);
  }

  std::optional<Job> level0() const {
    const std::span files(index_.layout.level0);
    if (files.empty() || facts_.trouble.level0) return std::nullopt;
    if (files.size() < limits_.level0_files &&
        index_.compacted_lsn() >= std::max(index_.retention.cutoff_lsn, facts_.compact_upto_lsn)) {
      return std::nullopt;
    }
    const auto is_full = [&](const Column& column) { return column.top_deltas() >= 2 * limits_.deltas && !is_troubled(column); };
    if (std::ranges::any_of(columns_, is_full)) return std::nullopt;
    size_t count = 1;
    while (count < std::min(files.size(), kJobInputsMax) && weight_of(files.first(count)) < limits_.job_bytes) ++count;
    return Job{Job::Kind::kLevel0, {}, count};
  }

  std::optional<Job> image() const {
    if (index_.compacted_lsn() < index_.retention.cutoff_lsn) return std::nullopt;
    for (size_t c = 0; c < columns_.size(); ++c) {
      if (!is_troubled(columns_[c]) && wants_image(columns_[c])) return Job{Job::Kind::kImage, {{c, 0, 0}}};
    }
    return std::nullopt;
  }

  // Merges the newest deltas, and adds older ones as long as the selection weighs at least half as much as the next
  // older delta. This way a version is rewritten only a few times.
  std::optional<Job> merge() const {
    return gather([&](const Column& column) -> Span {
      if (column.top_deltas() <= limits_.deltas) return {};
      const size_t lowest = column.top_deltas_begin();
      size_t begin = lowest + limits_.deltas - 1;
      while (begin > lowest && 2 * weight_of(std::span(column.stack).subspan(begin)) >= column.stack[begin - 1].weight) --begin;
      return {begin, std::min(column.stack.size(), begin + kJobInputsMax)};
    });
  }

  // Prunes deltas that only retained points still need. They are pruned once, and again when half of those points are
  // gone.
  std::optional<Job> prune() const {
    return gather([&](const Column& column) -> Span {
      for (size_t begin = 0, end = 0; begin < column.top_deltas_begin(); begin = ++end) {
        while (!column.stack[end].covers.is_image()) ++end;
        if (begin == end || weight_of(std::span(column.stack).subspan(begin, end - begin)) < limits_.gain_bytes) continue;
        const uint32_t points = points_that_keep(column, begin, index_.retention), before = column.stack[begin].pruned_for;
        if (points > 0 && (before == 0 || 2 * points <= before)) return {begin, std::min(end, begin + kJobInputsMax)};
      }
      return {};
    });
  }

  // Rewrites entries that keep a file alive although less than half of the file is in use.
  std::optional<Job> repack() const {
    std::unordered_map<uint64_t, uint64_t> used;
    index_.layout.for_each_entry([&](const LayoutEntry& entry) {
      if (entry.layer) used[entry.layer->identity()] += entry.weight;
    });
    return gather([&](const Column& column) -> Span {
      for (size_t i = 0; i < column.stack.size(); ++i) {
        const std::optional<LayerDesc>& layer = column.stack[i].layer;
        if (layer && layer->weight >= limits_.gain_bytes && 2 * used[layer->identity()] < layer->weight) return {i, i + 1};
      }
      return {};
    });
  }

 private:
  struct Span {
    size_t begin = 0, end = 0;
  };

  bool is_troubled(const Column& column) const { return facts_.trouble.columns.contains(column.keys.start); }

  // Combines the due work of several partitions into one job, as far as it fits into one output file. A file holds either
  // deltas or images of a single LSN.
  std::optional<Job> gather(const std::function<Span(const Column&)>& due) const {
    Job job{Job::Kind::kMerge};
    uint64_t weight = 0;
    for (size_t c = 0; c < columns_.size() && weight < limits_.column_bytes; ++c) {
      const Span span = is_troubled(columns_[c]) ? Span() : due(columns_[c]);
      if (span.begin == span.end) continue;
      const LayerRange& next = columns_[c].stack[span.begin].covers;
      const LayerRange& first = job.parts.empty() ? next : entries_of(index_.layout, job.parts[0])[0].covers;
      if (next.kind != first.kind || (next.is_image() && next.lsns != first.lsns)) continue;
      job.parts.push_back({c, span.begin, span.end});
      weight += weight_of(entries_of(index_.layout, job.parts.back()));
    }
    return job.parts.empty() ? std::nullopt : std::optional(job);
  }

  // A partition needs an image when its newest image and the deltas above it weigh twice as much as a new image would.
  // That happens after many changes, or after a relation is dropped.
  bool wants_image(const Column& column) const {
    const size_t deltas = column.top_deltas_begin();
    const LayoutEntry* image = deltas > 0 ? &column.stack[deltas - 1] : nullptr;
    if (keeps_whole_history(column.keys) || (image && image->covers.last_lsn() == index_.compacted_lsn())) return false;
    if (!image && reads_have_paid()) return true;
    if (column.top_deltas() == 0 && (!image || !image->layer)) return false;
    const LiveBlocks* live = facts_.live_blocks();
    if (live == nullptr) return false;
    if (column.top_deltas() > 0 && column.stack[deltas].covers.lsns.start() <= facts_.image_upto_lsn) return true;

    const uint64_t old_image = image ? image->weight : 0;
    const uint64_t now = old_image + weight_of(std::span(column.stack).subspan(deltas));
    const bool of_blocks = column.keys.start.is_block();
    const uint64_t new_image = of_blocks ? live->count(column.keys) * kPageBytes : old_image;
    return (of_blocks && new_image == 0) || now >= new_image + std::max(new_image, limits_.gain_bytes);
  }

  // Images save reads the walk through the ancestors, but creating them costs one such walk per page. Returns true once
  // reads have already cost that much.
  bool reads_have_paid() const {
    if (facts_.deep_reads < limits_.deep_reads) return false;
    const LiveBlocks* live = facts_.live_blocks();
    return live != nullptr && facts_.deep_reads >= live->count(KeyRange::all());
  }

  const JobFacts& facts_;
  const TimelineIndex& index_;
  const JobLimits& limits_;
  const std::vector<Column>& columns_;
};

}  // namespace

const char* to_string(Job::Kind kind) {
  constexpr const char* kNames[] = {"drop", "level0", "image", "merge"};
  return kNames[static_cast<int>(kind)];
}

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part) {
  return std::span(layout.columns[part.column].stack).subspan(part.begin, part.end - part.begin);
}

uint64_t weight_of(std::span<const LayoutEntry> entries) {
  uint64_t weight = 0;
  for (const LayoutEntry& entry : entries) weight += entry.weight;
  return weight;
}

uint32_t points_that_keep(const Column& column, size_t i, const Retention& retention) {
  const Lsn hidden_from = column.hidden_from(i);
  if (hidden_from > retention.cutoff_lsn) return 0;
  uint32_t points = 0;
  for (Lsn lsn = column.stack[i].covers.lsns.start(); (lsn = retention.next_retained(column.keys, lsn)) < hidden_from;
       lsn = lsn + 1)
    ++points;
  return points;
}

std::optional<Job> plan_job(const JobFacts& facts) {
  if (facts.index.is_archived()) return std::nullopt;
  const Planner planner(facts);
  for (const auto rule : {&Planner::drop, &Planner::level0, &Planner::image, &Planner::merge, &Planner::prune, &Planner::repack}) {
    if (std::optional<Job> job = (planner.*rule)()) return job;
  }
  return std::nullopt;
}

}  // namespace helium::layer
