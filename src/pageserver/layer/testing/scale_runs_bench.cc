// Runs one measurement of testing/scale_runs.h and prints the result as JSON, for bench/scale_engine.py.

#include <fmt/format.h>

#include "common/base/log.h"
#include "pageserver/layer/testing/scale_runs.h"

using namespace helium::layer::model;

int main(int argc, char** argv) {
  helium::log::set_level(helium::log::Level::kWarn);
  const std::vector<std::string> args(argv + 1, argv + argc);
  if (args.size() == 2 && args[0] == "index") {
    const IndexCost cost = run_index_changes(std::stoull(args[1]));
    for (char separator = '{';
         const auto& [name, change] :
         {std::pair("flush", cost.flush), {"lease", cost.lease}, {"job", cost.job}, {"cutoff", cost.cutoff}})
      fmt::print(R"({}"{}": {{"cpu_ms": {:.2f}, "bytes": {}, "examined": {}}})", std::exchange(separator, ','), name,
                 change.cpu_ms, std::max(change.disk_bytes, change.uploaded_bytes), change.examined_partitions);
    fmt::print(R"(, "layers": {}, "whole_bytes": {}}})"
               "\n",
               cost.layers, cost.whole_index_bytes);
    return 0;
  }
  if (args.size() != 6 || (args[0] != "store" && args[0] != "picker")) {
    fmt::print(stderr,
               "Usage: layer_scale_bench index GB\n"
               "       layer_scale_bench store|picker GB PARTITIONS idle|saturated uniform|skewed|appending ROUNDS\n");
    return 2;
  }
  const Writes writes = args[4] == "skewed"      ? Writes::kSkewed
                        : args[4] == "appending" ? Writes::kAppending
                                                 : Writes::kUniform;
  const ScaledWorkload workload{std::stoull(args[1]), static_cast<uint32_t>(std::stoul(args[2])),
                                args[3] == "saturated", writes, std::stod(args[5])};
  const CompactionCost cost = args[0] == "store" ? run_scaled_store(workload) : run_picker(workload);
  fmt::print(R"({{"amplification": {:.2f}, "pause_gb": {:.2f}, "deltas": {}}})"
             "\n",
             cost.amplification, cost.pause_gb, cost.deltas);
}
