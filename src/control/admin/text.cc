#include "control/admin/text.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::admin {
namespace {

const char* status_suffix(const TreeEntry& entry) {
  return entry.is_unfinished ? "  (unfinished: 'helium start' completes it)" : entry.is_archived ? "  (archived)" : "";
}

void print_subtree(const std::vector<TreeEntry>& entries, const TreeEntry& entry, const std::string& indent,
                   std::string& out) {
  std::vector<const TreeEntry*> children;
  for (const TreeEntry& candidate : entries) {
    if (candidate.ancestor_id == entry.id) children.push_back(&candidate);
  }
  for (const TreeEntry* child : children) {
    const bool is_last = child == children.back();
    out += fmt::format("(L) {}{} @{}: {} [{}]{}\n", indent, is_last ? "┗━" : "┣━", to_string(child->ancestor_lsn),
                       child->name, to_string(child->id), status_suffix(*child));
    print_subtree(entries, *child, indent + (is_last ? "   " : "┃  "), out);
  }
}

}  // namespace

std::string format_timeline_tree(const std::vector<TreeEntry>& entries) {
  std::string out;
  for (const TreeEntry& entry : entries) {
    const bool has_parent_here =
        entry.ancestor_id && std::ranges::find(entries, *entry.ancestor_id, &TreeEntry::id) != entries.end();
    if (has_parent_here) continue;
    out += fmt::format("(L) {} [{}]{}\n", entry.name, to_string(entry.id), status_suffix(entry));
    print_subtree(entries, entry, "", out);
  }
  return out;
}

}  // namespace helium::admin
