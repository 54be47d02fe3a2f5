// A project is a tenant as the API shows it. A branch points to a timeline, and a reset or restore moves it to another.
// Plain values.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

namespace helium::cluster {

using UnixMillis = int64_t;  // 0: never

inline UnixMillis unix_millis() { return std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1); }

// A moment by two clocks. Data is purged when both say so: a jump of the first destroys nothing.
struct Instant {
  UnixMillis at = 0;
  int64_t ran_ms = 0;  // how long helium_control had run, in all its lives
  explicit operator bool() const { return at != 0; }
  friend bool operator==(const Instant&, const Instant&) = default;
};

struct Project {
  std::string name;  // empty: the tenant's id
  UnixMillis created_at = 0, updated_at = 0;
  Instant deleted;
  bool is_purging = false;     // there is no way back
  std::string default_branch;  // its id
  bool stores_passwords = true;
  std::string settings;  // JSON, by the API's names: settings, default_endpoint_settings; empty: none
  friend bool operator==(const Project&, const Project&) = default;
};

// A deleted branch and a snapshot take no name away: their timelines go by their ids, and `label` is what they are called.
struct Branch {
  std::string id;  // "br-…", or "snap-…"
  std::string label;
  UnixMillis created_at = 0, updated_at = 0, reset_at = 0, expires_at = 0;
  Instant deleted;
  bool is_purging = false;
  bool is_protected = false;
  bool is_closed = false;        // it is changing its timeline: no endpoint starts
  std::string annotation;        // JSON; empty: none
  std::string meant_to_replace;  // of a snapshot, and of a branch restored from one: a branch's id
  bool is_snapshot() const { return id.starts_with("snap-"); }
  bool is_listed() const { return !deleted && !is_snapshot(); }
  friend bool operator==(const Branch&, const Branch&) = default;
};

// "br-calm-river-4f09a1c2d3e4": always the same for a seed. Clients tell an id from a name by this shape.
std::string readable_id(std::string_view prefix, std::string_view seed);

}  // namespace helium::cluster
