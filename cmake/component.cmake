# add_component(layer DEPS base io [LIBS PkgA::a] [EXCLUDE sub] [NO_UNITY b.cc] [FUZZED c.cc]
#               [PRECOMPILED control] [UNOPTIMIZED | HOT | ALWAYS_OPTIMIZED] [LESS_INLINING sub])
#
# Builds one directory under src/, with its subdirectories, as one library. Sources are globbed: X.cc belongs to the
# library, X_test.cc belongs to NAME_test, and X_fuzz.cc becomes the fuzzer NAME_X_fuzz (HELIUM_FUZZ). *main.cc is left
# for add_daemon(). A subdirectory that has its own CMakeLists.txt is a separate library.
#
# - DEPS lists the only components that the library may use. NAME_link links the whole archive against DEPS alone, so an
#   undeclared dependency fails the build.
# - LIBS lists system libraries.
# - EXCLUDE lists subdirectories whose sources, except for tests, belong to another target.
# - NO_UNITY lists sources to compile separately. HELIUM_UNITY combines the others, so their names in anonymous
#   namespaces must be distinct within a component.
# - FUZZED limits coverage instrumentation to the sources that fuzzers reach. Otherwise a component with a fuzzer is
#   instrumented as a whole, which slows its tests under ASan.
# - PRECOMPILED names a header in cmake/precompiled that the component uses in addition to common.h.
# - UNOPTIMIZED marks a component that handles no queries, commits or pages. Only packages optimize it. The storage
#   daemons, the agent and the proxy must not use one, because the linker could choose its slow copy of a template.
# - HOT marks a component that computes for every WAL record or page. It gets -O2, and the others HELIUM_LESS_INLINING.
# - LESS_INLINING lists the subdirectories of a hot component that manage it, or spend their time in system calls.
# - ALWAYS_OPTIMIZED marks a hot component that loops over bytes or pages. Sanitizer builds optimize only these,
#   with HELIUM_LESS_INLINING.
function(add_component name)
  cmake_parse_arguments(PARSE_ARGV 1 ARG "UNOPTIMIZED;HOT;ALWAYS_OPTIMIZED" "PRECOMPILED" "DEPS;LIBS;EXCLUDE;NO_UNITY;FUZZED;LESS_INLINING")
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cc)
  file(GLOB nested RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */CMakeLists.txt)
  foreach(file ${nested})
    get_filename_component(dir ${file} DIRECTORY)
    list(FILTER sources EXCLUDE REGEX "^${dir}/")
  endforeach()
  set(tests ${sources})
  set(fuzzers ${sources})
  list(FILTER sources EXCLUDE REGEX "(_test|_fuzz|_bench|main)\\.cc$")
  foreach(dir ${ARG_EXCLUDE})
    list(FILTER sources EXCLUDE REGEX "^${dir}/")
  endforeach()
  list(FILTER tests INCLUDE REGEX "_test\\.cc$")
  list(FILTER fuzzers INCLUDE REGEX "_fuzz\\.cc$")

  add_library(${name} STATIC)
  if(ARG_LESS_INLINING AND HELIUM_LESS_INLINING AND NOT HELIUM_UNIT_ONLY)
    list(JOIN ARG_LESS_INLINING "|" dirs)
    set(others ${sources})
    list(FILTER others INCLUDE REGEX "^(${dirs})/")
    list(REMOVE_ITEM sources ${others})
    add_sources(${name} ${others} APART ${ARG_NO_UNITY})
    get_target_property(units ${name} SOURCES)
    set_property(SOURCE ${units} APPEND PROPERTY COMPILE_OPTIONS ${HELIUM_LESS_INLINING})
  endif()
  if(HELIUM_FUZZ AND ARG_FUZZED)
    list(REMOVE_ITEM sources ${ARG_FUZZED})
    add_sources(${name} ${ARG_FUZZED} APART ${ARG_NO_UNITY})
    get_target_property(fuzzed_units ${name} SOURCES)
    set_property(SOURCE ${fuzzed_units} APPEND PROPERTY COMPILE_OPTIONS -fsanitize=fuzzer-no-link)
  elseif(HELIUM_FUZZ AND fuzzers)
    target_compile_options(${name} PRIVATE -fsanitize=fuzzer-no-link)
  endif()
  add_sources(${name} ${sources} APART ${ARG_NO_UNITY})
  target_link_libraries(${name} PUBLIC ${ARG_DEPS} ${ARG_LIBS} project_options Threads::Threads)
  if(ARG_UNOPTIMIZED OR (HELIUM_UNIT_ONLY AND NOT ARG_ALWAYS_OPTIMIZED))
    target_compile_options(${name} PRIVATE ${HELIUM_UNOPTIMIZED})
  elseif(HELIUM_UNIT_ONLY OR NOT (ARG_HOT OR ARG_ALWAYS_OPTIMIZED))
    target_compile_options(${name} PRIVATE ${HELIUM_LESS_INLINING})
  endif()
  use_precompiled_header(${name} ${ARG_PRECOMPILED})

  if(NOT HELIUM_UNIT_ONLY)
    add_executable(${name}_link ${PROJECT_SOURCE_DIR}/cmake/empty_main.cc)
    target_link_libraries(${name}_link PRIVATE $<LINK_LIBRARY:WHOLE_ARCHIVE,${name}> failpoints_disabled)
    set_target_properties(${name}_link PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/link)
    add_dependencies(link_checks ${name}_link)
  endif()

  if(tests)
    add_executable(${name}_test)
    add_sources(${name}_test ${tests} APART ${ARG_NO_UNITY})
    target_link_libraries(${name}_test PRIVATE ${name} failpoints_enabled source_dir test_main)
    set_target_properties(${name}_test PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
    target_compile_options(${name}_test PRIVATE -O0)
    use_precompiled_header(${name}_test tests)
    # mold keeps the first copy of each template. That must be the optimized copy in a library, and not the test's own.
    foreach(library ${name} ${ARG_DEPS})
      target_link_options(${name}_test PRIVATE $<TARGET_FILE:${library}>)
    endforeach()
    add_test(NAME ${name}_test COMMAND ${name}_test)
  endif()

  if(HELIUM_FUZZ)
    foreach(fuzzer ${fuzzers})
      get_filename_component(target ${fuzzer} NAME_WE)
      set(target ${name}_${target})
      add_executable(${target} ${fuzzer})
      target_link_libraries(${target} PRIVATE ${name} failpoints_disabled source_dir)
      use_precompiled_header(${target} ${ARG_PRECOMPILED})
      target_compile_options(${target} PRIVATE -O0 -fsanitize=fuzzer)
      target_link_options(${target} PRIVATE -fsanitize=fuzzer $<TARGET_FILE:${name}>)  # as for the tests
      set_target_properties(${target} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/fuzz)
    endforeach()
  endif()
endfunction()

# add_daemon(safekeeper main.cc [UNOPTIMIZED] DEPS safekeeper http) builds a program that users run. Its source file gets
# the macro HELIUM_VERSION, which it prints for --version. The program is linked twice: NAME_bin in bin/ obeys
# failpoints, and NAME_installed, which "cmake --install" and the packages take, does not.
function(add_daemon program source)
  cmake_parse_arguments(PARSE_ARGV 2 ARG "UNOPTIMIZED" "" "DEPS;LIBS")
  add_library(${program}_main OBJECT EXCLUDE_FROM_ALL ${source})
  target_link_libraries(${program}_main PUBLIC ${ARG_DEPS} ${ARG_LIBS})
  target_compile_definitions(${program}_main PRIVATE HELIUM_VERSION="${HELIUM_VERSION}")
  if(ARG_UNOPTIMIZED OR HELIUM_UNIT_ONLY)
    target_compile_options(${program}_main PRIVATE ${HELIUM_UNOPTIMIZED})
  else()
    target_compile_options(${program}_main PRIVATE ${HELIUM_LESS_INLINING})
  endif()
  use_precompiled_header(${program}_main)
  foreach(variant bin installed)
    add_executable(${program}_${variant})
    set_target_properties(${program}_${variant} PROPERTIES OUTPUT_NAME ${program} EXCLUDE_FROM_ALL ${HELIUM_UNIT_ONLY}
                          RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/${variant})
    add_dependencies(programs ${program}_${variant})
  endforeach()
  target_link_libraries(${program}_bin PRIVATE common_templates ${program}_main failpoints_enabled)
  target_link_libraries(${program}_installed PRIVATE common_templates ${program}_main failpoints_disabled)
  target_link_options(${program}_installed PRIVATE LINKER:--build-id)
  install(TARGETS ${program}_installed RUNTIME DESTINATION lib/helium)
endfunction()

# add_test_program(wal_sim sim_main.cc DEPS sim) builds a program in bin/ that only tests and benchmarks run. It is built
# only on request.
function(add_test_program program source)
  cmake_parse_arguments(PARSE_ARGV 2 ARG "" "" "DEPS")
  add_executable(${program} EXCLUDE_FROM_ALL ${source})
  use_precompiled_header(${program})
  target_link_libraries(${program} PRIVATE ${ARG_DEPS} failpoints_enabled source_dir)
  target_compile_definitions(${program} PRIVATE HELIUM_VERSION="${HELIUM_VERSION}")
endfunction()
