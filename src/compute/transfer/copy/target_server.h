// TargetServer is the temporary PostgreSQL in which a copy is built. It has no TCP port, and its socket is in a
// directory that only this user can enter. It cannot open connections itself. Nothing is synced, because an interrupted
// copy is discarded.
//
// The server is killed when the thread that started it exits. The process must not run as root. Not thread safe.

#pragma once

#include "common/io/fd.h"
#include "compute/transfer/copy/copy_session.h"
#include "compute/transfer/postgres_launcher.h"

namespace helium::transfer {

class TargetServer {
 public:
  // `work_dir` is an empty directory. The data directory is its subdirectory `new`.
  TargetServer(Fd work_dir, PostgresLauncher postgres, int pg_version);
  TargetServer(const TargetServer&) = delete;
  ~TargetServer();  // Stops a running server without a checkpoint.

  // Creates a cluster with the encoding, locale and checksums of the source's cluster, and starts it.
  Status start(CopySession& source, const LibrarySettings& library_settings);
  Status stop_cleanly();

  const ServerAddress& address() const { return address_; }
  // Returns the path of a file in the work directory. It is valid in this process and in the programs that it starts.
  std::string path_of(const std::string& name) const;
  // Runs one of PostgreSQL's programs with its output in the file NAME.log, and returns whether it succeeded. The
  // program inherits `other_fd` unless that is negative.
  Result<bool> run_tool(const std::string& name, std::vector<std::string> arguments, int other_fd = -1) const;

 private:
  Result<pid_t> launch(const std::string& name, std::vector<std::string> arguments, int other_fd) const;

  const Fd work_dir_;
  const PostgresLauncher postgres_;
  const ServerAddress address_;
  pid_t postmaster_ = 0;
};

}  // namespace helium::transfer
