find_package(prometheus-cpp CONFIG REQUIRED)
add_component(pageserver HOT DEPS base io auth pg object_store wire http process layer redo broker_client walclient LIBS fmt::fmt prometheus-cpp::core nlohmann_json::nlohmann_json
              FUZZED read/values.cc LIGHTLY_OPTIMIZED changes recovery server shards tenant wal)
add_daemon(pageserver main.cc DEPS pageserver)
add_test_program(shard_oracle testing/shard_oracle_main.cc DEPS pageserver)
