find_package(prometheus-cpp REQUIRED)
add_component(agent DEPS base io auth pg wire http process redo vfs walclient
              LIBS prometheus-cpp::core nlohmann_json::nlohmann_json fmt::fmt WAITS
              FUZZED standby/open_transactions.cc)
add_daemon(compute_ctl main.cc DEPS agent)
