# Built on demand: cmake --build --preset release --target wal_bench. It needs the test support to run real safekeepers.
if(NOT HELIUM_UNIT_ONLY)
  add_executable(wal_bench EXCLUDE_FROM_ALL wal_bench.cc)
  target_link_libraries(wal_bench PRIVATE safekeeper source_dir GTest::gtest nlohmann_json::nlohmann_json)
  target_compile_definitions(wal_bench PRIVATE HELIUM_SAFEKEEPER)
  add_dependencies(wal_bench safekeeper_bin)
endif()

# cmake --build --preset release --target redo_bench
add_executable(redo_bench EXCLUDE_FROM_ALL redo_bench.cc)
target_link_libraries(redo_bench PRIVATE redo source_dir)

# cmake --build --preset release --target wal_replay; bench/redo_recovery runs it.
find_package(CLI11 REQUIRED)
add_executable(wal_replay EXCLUDE_FROM_ALL wal_replay.cc)
target_link_libraries(wal_replay PRIVATE redo io nlohmann_json::nlohmann_json CLI11::CLI11)

# cmake --build --preset release --target pageserver_bench. It needs the test support to build WAL records.
add_executable(pageserver_bench EXCLUDE_FROM_ALL pageserver_bench.cc)
target_link_libraries(pageserver_bench PRIVATE pageserver source_dir GTest::gtest)
target_compile_options(pageserver_bench PRIVATE -O1)
