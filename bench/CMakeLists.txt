# Build one of these programs with, for example, "scripts/build release wal_bench".
if(NOT HELIUM_UNIT_ONLY)
  add_test_program(wal_bench wal_bench.cc DEPS safekeeper GTest::gtest)  # The test support runs real safekeepers.
  target_compile_definitions(wal_bench PRIVATE HELIUM_SAFEKEEPER)
  add_dependencies(wal_bench safekeeper_bin)
endif()
add_test_program(redo_bench redo_bench.cc DEPS redo)
add_test_program(wal_replay wal_replay.cc DEPS redo io)  # bench/redo_recovery runs it.
add_test_program(pageserver_bench pageserver_bench.cc DEPS pageserver GTest::gtest)  # The test support builds WAL records.
