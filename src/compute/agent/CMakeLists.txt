find_package(prometheus-cpp REQUIRED)
add_component(agent DEPS base io auth pg wire http process sandbox redo vfs walclient
              LIBS prometheus-cpp::core nlohmann_json::nlohmann_json fmt::fmt
              NO_UNITY program.cc sandbox/disk_image.cc FUZZED standby/open_transactions.cc saved_state/statement_texts.cc)
add_daemon(compute_ctl main.cc DEPS agent)
add_dependencies(agent_test helium_vfs)
