// Runs one of PostgreSQL's client programs as cloud_admin against an endpoint. A tenant may control the server, so the
// program runs without root, with limits, and in a sandbox if the cluster has sandboxes.

#pragma once

#include <chrono>
#include <string>
#include <vector>
#include "common/process/process.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

struct ClientProgram {
  std::string name;
  std::vector<std::string> arguments;  // Without the options of the connection.
  std::string database;
  std::chrono::seconds timeout;
  size_t output_bytes_max = 0, memory_bytes_max = 0;
};

// Blocks until the program has exited. Returns kObjectNotFound if the endpoint's PostgreSQL lacks the program.
Result<process::ProgramResult> run_client_program(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                                  const Fd& socket_dir, const ClientProgram& program);

}  // namespace helium::control
