find_package(prometheus-cpp REQUIRED)
find_package(CLI11 REQUIRED)
add_component(safekeeper DEPS base io auth pg wire http broker_client walclient object_store LIBS prometheus-cpp::core CLI11::CLI11 nlohmann_json::nlohmann_json
              NO_UNITY inspect/inspect_command.cc FUZZED consensus/control_file.cc)
set_property(SOURCE inspect/inspect_command.cc PROPERTY COMPILE_OPTIONS ${HELIUM_BARELY_OPTIMIZED})  # mostly CLI11
add_daemon(safekeeper main.cc DEPS safekeeper LIBS CLI11::CLI11)

target_link_libraries(safekeeper_test PRIVATE broker)  # cluster_test.cc runs a broker in the same process.

# Tests that kill and restart it need the real program.
if(NOT HELIUM_UNIT_ONLY)
  target_compile_definitions(safekeeper_test PRIVATE HELIUM_SAFEKEEPER)
  add_dependencies(safekeeper_test safekeeper_bin)
endif()
