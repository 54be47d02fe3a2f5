add_component(base LIBS fmt::fmt spdlog::spdlog FUZZED ids.cc lsn.cc)
