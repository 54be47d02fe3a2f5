find_package(PkgConfig REQUIRED)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
add_component(layer ALWAYS_OPTIMIZED DEPS base io pg object_store LIBS PkgConfig::LZ4 PkgConfig::ZSTD fmt::fmt EXCLUDE testing
              FUZZED format/data_block.cc format/index_page.cc format/key_filter.cc files/layer_file.cc format/layer_header.cc files/layer_reader.cc format/layout.cc format/layout_encoding.cc format/timeline_index.cc format/heat_map.cc)

# The model runs hundreds of schedules, so it is built separately from the tests, which are not optimized.
add_library(layer_model STATIC EXCLUDE_FROM_ALL testing/schedule.cc testing/scale_runs.cc)
target_link_libraries(layer_model PUBLIC layer)
if(HELIUM_UNIT_ONLY)
  target_compile_options(layer_model PRIVATE -O0)
endif()
use_precompiled_header(layer_model)
target_link_libraries(layer_test PRIVATE layer_model)

add_test_program(layer_bench store_bench.cc DEPS layer)
add_test_program(layer_scale_bench testing/scale_runs_bench.cc DEPS layer_model)
