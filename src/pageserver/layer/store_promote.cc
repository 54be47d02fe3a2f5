// TimelineStore::stop_as_root() builds one index from a branch's own layers and the parts of its ancestors' layers that it
// sees.
//
// No layer is rewritten or read in full. The ancestors' files are linked or copied under new names, and their entries
// are truncated at the branch point.

#include "pageserver/layer/store.h"

namespace helium::layer {
namespace {

// The part of one ancestor that a branch sees.
struct Heritage {
  std::shared_ptr<const LayerMap> map;
  Lsn upto_lsn;
  std::vector<Lsn> branch_points;
  Layout layout = map->index.layout.seen_at(upto_lsn);
};

// Gives the branch the ancestor's layers under new ids, and adds them to `files` under those ids. New ids ensure that a
// delayed removal of an earlier attempt's leftovers cannot delete them.
Status take_layers(Heritage& from, const LayerHome& home, LayerMap::Files& files, const std::atomic<bool>& canceled) {
  std::unordered_map<uint64_t, uint64_t> ids;
  for (const LayerDesc& layer : from.layout.layers()) {
    if (canceled) return fail(ErrorCode::kCanceled, "promotion was canceled because the timeline is stopping");
    const uint64_t id = ids[layer.identity()] = new_layer_id(home.random());
    const auto& file = files[id] = from.map->files.at(layer.identity());
    HELIUM_TRY(file->bytes().share_with(home, layer_name(layer.range, id)));
  }
  const auto rename = [&](std::vector<LayoutEntry>& stack) {
    for (LayoutEntry& entry : stack) {
      if (entry.layer) entry.layer->id = ids.at(entry.layer->identity());
    }
  };
  rename(from.layout.level0);
  for (Column& column : from.layout.columns) rename(column.stack);
  return {};
}

Layout joint_layout(const LayerMap& own, const std::vector<Heritage>& ancestors, LayerMap::Files files) {
  files.insert(own.files.begin(), own.files.end());
  Layout joint = own.index.layout;
  for (const Heritage& each : ancestors) {
    joint.lay_over(each.layout, [&](const LayoutEntry& entry, const Key& key) {
      return share_before(*files.at(entry.layer->identity()), entry.covers.keys, key);
    });
  }
  return joint;
}

// A lease that a reader of the branch took before the branch point is stored in an ancestor's index.
std::vector<LsnAndTime> joint_leases(const std::vector<Heritage>& line) {
  std::vector<LsnAndTime> joint = line.front().map->index.leases;
  for (const Heritage& each : std::span(line).subspan(1)) {
    for (const LsnAndTime& lease : each.map->index.leases) {
      if (lease.lsn > each.upto_lsn) continue;
      const auto known = std::ranges::find(joint, lease.lsn, &LsnAndTime::lsn);
      if (known == joint.end()) joint.push_back(lease);
      else known->time = std::max(known->time, lease.time);
    }
  }
  return joint;
}

// The combined retention period extends back to the first gap. Before the gap, the leases and the branch points in the
// branch's history stay retained.
Retention joint_retention(const std::vector<Heritage>& line) {
  Retention joint;
  for (const Heritage& each : line) {
    if (joint.cutoff_lsn.is_valid() || (each.map->index.ancestor && each.upto_lsn <= each.map->index.start_lsn)) continue;
    joint.cutoff_lsn = std::min(each.map->index.retention.cutoff_lsn, each.upto_lsn);
  }
  for (const LsnAndTime& lease : joint_leases(line)) joint.points.push_back({lease.lsn});
  for (const Heritage& each : line) {
    for (const Lsn lsn : each.branch_points) {
      if (lsn <= each.upto_lsn) joint.points.push_back({lsn});
    }
  }
  std::erase_if(joint.points, [&](const RetainedPoint& point) { return point.lsn >= joint.cutoff_lsn; });
  return joint;
}

std::vector<LsnAndTime> joint_samples(const std::vector<Heritage>& line, Lsn cutoff_lsn) {
  std::vector<LsnAndTime> joint;
  for (auto each = line.rbegin(); each != line.rend(); ++each) {
    for (const LsnAndTime& sample : each->map->index.samples) {
      if (cutoff_lsn <= sample.lsn && sample.lsn <= each->upto_lsn) add_sample(joint, sample);
    }
  }
  return joint;
}

}  // namespace

Result<TimelineIndex> TimelineStore::stop_as_root() {
  CHECK(ancestor_ != nullptr);
  std::vector<Heritage> line;  // the branch itself (added once it is stopped), then its ancestors
  Lsn upto_lsn = start_lsn_;
  for (TimelineStore* above = ancestor_.get(); above != nullptr; above = above->ancestor_.get()) {
    if (above->disk_consistent_lsn() < upto_lsn || compactor_.interpreter() == nullptr) {
      return fail(ErrorCode::kUnavailable,
                  "ancestor timeline " + to_string(above->timeline_id_) + " has not reached the branch point yet",
                  "Try again later.");
    }
    line.push_back({above->state_->map(), upto_lsn, above->history_.branch_points()});
    upto_lsn = std::min(upto_lsn, above->start_lsn_);
  }
  LayerMap::Files files;
  for (Heritage& each : line) HELIUM_TRY(take_layers(each, *state_->home(), files, stopping_));
  HELIUM_TRY(options_.disk->sync_folder(state_->home()->folder));
  // A dry run, so that data from the object store is fetched while flushes still run.
  joint_layout(*state_->map(), line, files);

  stop();
  TimelineIndex root = *index();
  root.layout = joint_layout(*state_->map(), line, files);
  line.insert(line.begin(), {state_->map(), disk_consistent_lsn(), history_.branch_points()});
  HELIUM_TRY(root.layout.check(root.disk_consistent_lsn));
  ++root.version.sequence;
  root.former_ancestor = std::exchange(root.ancestor, std::nullopt)->id;
  root.inherited_lsn = line.back().map->index.first_lsn();
  root.leases = joint_leases(line);
  root.retention = joint_retention(line);
  if (root.retention.cutoff_lsn.is_valid()) HELIUM_TRY(history_.complete(root.retention, root, *compactor_.interpreter()));
  root.samples = joint_samples(line, root.retention.cutoff_lsn);
  return root;
}

}  // namespace helium::layer
