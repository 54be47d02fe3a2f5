// The entry point of helium_node, which runs the daemons of one node.
#include <sys/stat.h>

#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "common/base/daemon.h"
#include "node/relay/relay_daemon.h"
#include "node/supervisor/agent.h"
#include "common/base/log.h"
#include "common/http/client.h"

int main(int argc, char** argv) {
  const std::string_view first = argc > 1 ? argv[1] : "";
  if (first == "--version") return std::puts("helium_node " HELIUM_VERSION) < 0;
  const bool is_relay = argc == 4 && std::string_view(argv[3]) == "--relay";
  if ((argc != 3 && !is_relay) || first != "--dir") {
    std::puts("Usage: helium_node --dir DIR [--relay]\n"
              "Runs the daemons of the node in directory DIR. It is normally started by 'helium start'.\n"
              "With --relay, it runs the node's relay instead, which connects proxies to endpoints.");
    return first == "--help" || first == "-h" ? 0 : 2;
  }
  helium::block_stop_signals();
  helium::raise_descriptor_limit();
  ::umask(0077);
  helium::http::keep_connections_open();
  helium::log::limit_waits_for_disk();
  ::setenv("HELIUM_REPO_DIR", argv[2], 1);
  const helium::Error error = is_relay ? helium::relay::run_relay() : helium::supervisor::run_agent();
  std::fprintf(stderr, "helium_node: %s\n", error.full_text().c_str());
  return 1;
}
