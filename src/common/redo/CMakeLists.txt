# The NO_UNITY files define the same names in their anonymous namespaces, so they cannot share a unity build.
add_component(redo ALWAYS_OPTIMIZED DEPS base pg
  NO_UNITY index/brin_redo.cc index/btree_redo.cc index/gin_redo.cc index/gist_redo.cc index/hash_redo.cc index/spgist_redo.cc heap/heap_redo.cc)
add_test_program(redo_oracle oracle/oracle_main.cc DEPS redo)
if(HELIUM_FUZZ)  # These fuzzers change single bytes of real records, so tracing comparisons only slows them down.
  target_compile_options(redo PRIVATE -fno-sanitize-coverage=trace-cmp)
endif()
