// Gives a job's program access to PostgreSQL, as an ordinary role: to a state through a static compute, or to a branch
// through its primary. The functions block. Errors about the user's input have public codes (error_codes.h).
#pragma once

#include <memory>
#include <string>

#include "common/io/fd.h"
#include "common/state/endpoint.h"
#include "control/core/catalog/catalog.h"
#include "control/features/jobs/job.h"
#include "control/features/jobs/states.h"

namespace helium::jobs {

// The database and the role that the user asked for. An empty database stands for the oldest one, and an empty role
// for the database's owner.
struct Login {
  std::string database{}, role{};
};
// Fills in the defaults, and checks that the database exists and that the role can log in. `catalog` lists no
// superusers. If the owner cannot log in, the default is the oldest role that can. Does no I/O.
Result<Login> choose_login(const control::Catalog& catalog, Login requested);
// Also fails with kPasswordNotStored unless the password of that role is stored.
Result<Login> choose_login_with_password(const control::Catalog& catalog, const Login& requested);

// The way to one PostgreSQL server for a program that run_program() starts. The program's user cannot enter the
// cluster's directory, so it inherits the directory of the Unix socket as a descriptor.
struct Connection {
  Fd socket_dir;
  uint16_t port = 0;
  Login login{};
  std::string password{};
  std::shared_ptr<void> forwarder{};  // See control::SocketDir.
  bool is_for_sandbox = false;        // The program then finds the directory mounted instead.
  TimelineId timeline{};              // It is set for a primary.
  // Returns libpq's parameters as a JSON object of strings: host, port, dbname, user and perhaps password.
  json parameters() const;
};

// Connects to a branch's primary with the stored password of the role, and wakes the primary if it is suspended.
// Errors: kPasswordNotStored, and those of choose_login() and wake_endpoint().
Result<Connection> connect_to_primary(state::Cluster& cluster, const state::Endpoint& primary, const Login& login);

// A static compute that belongs to one job. Like a point-in-time endpoint, it is hidden from the API and trusts its
// Unix socket, so no password is needed. It does not count toward the limit of those endpoints, because the number of
// jobs is limited, and a job may have at most three computes at a time. It can also read a snapshot or a deleted
// branch.
class StateCompute {
 public:
  static Result<StateCompute> start(Job& job, const State& state);

  StateCompute(StateCompute&& other) = default;
  ~StateCompute();  // Leaves the compute to be removed when the job has ended.
  void remove();    // Removes the compute now, for a job that goes on.

  const state::Endpoint& endpoint() const { return endpoint_; }
  // The roles and databases as of the state.
  const control::Catalog& catalog() const { return catalog_; }
  Result<Connection> connect(const Login& login) const;

 private:
  StateCompute(Job& job, state::Endpoint endpoint) : job_(&job), endpoint_(std::move(endpoint)) {}

  Job* job_;
  std::shared_ptr<void> owner_lock_;  // Null after the compute was removed or moved.
  state::Endpoint endpoint_;
  control::Catalog catalog_;
};

// Removes the computes whose job is not running, such as those that a crash of helium_control left behind.
Status remove_abandoned_computes(state::Cluster& cluster);

}  // namespace helium::jobs
