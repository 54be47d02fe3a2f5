find_package(prometheus-cpp REQUIRED)
add_component(safekeeper DEPS base io auth pg wire http broker_client walclient object_store LIBS prometheus-cpp::core nlohmann_json::nlohmann_json
              FUZZED consensus/control_file.cc)
add_daemon(safekeeper main.cc DEPS safekeeper)

target_link_libraries(safekeeper_test PRIVATE broker)  # cluster_test.cc runs a broker in the same process.

# Tests that kill and restart it need the real program.
if(NOT HELIUM_UNIT_ONLY)
  target_compile_definitions(safekeeper_test PRIVATE HELIUM_SAFEKEEPER)
  add_dependencies(safekeeper_test safekeeper_bin)
endif()
