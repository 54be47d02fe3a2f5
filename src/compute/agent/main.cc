// compute_ctl: runs one endpoint. See src/compute/agent/README.md.
#include "compute/agent/program.h"

int main(int argc, char** argv) {
  return helium::agent::run_endpoint_program(argc, argv, "compute_ctl " HELIUM_VERSION);
}
