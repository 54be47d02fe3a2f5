// Lowers the priority of the threads that ingest, flush, compact or upload, so that the threads that serve reads come
// first, both on the CPU and in the block cache.
//
// A nice value lowers a thread's priority against its whole scheduling group and cannot be undone. If PostgreSQL is in
// the same group, as in a container, a busy compute would starve the ingest that it waits for. In that case the default
// nice value is 0.
// Source: sched(7), "The autogroup feature". All functions are safe from any thread.

#pragma once

#include <filesystem>

namespace helium::layer {

// The nice value for background threads. It gives them about 1/70 of the scheduling weight of a thread that serves
// reads.
inline constexpr int kBackgroundNice = 19;

// Returns true if Linux divides CPU time by session: autogroups are enabled and no cgroup overrides them. `root` is the
// directory that contains proc and sys.
bool schedules_by_session(const std::filesystem::path& root = "/");
// Returns kBackgroundNice if this process leads a session that Linux schedules as a group, and otherwise 0.
int default_background_nice();

// Sets the nice value, relative to that of the process, for background threads that start later. The initial value is
// 0.
void set_background_nice(int nice);
// Makes the calling thread a background thread until it exits. If the system refuses, the thread keeps its priority.
void enter_background_mode();
bool is_in_background_mode();

}  // namespace helium::layer
