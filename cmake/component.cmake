# add_component(layer DEPS base io [LIBS PkgA::a] [EXCLUDE sub] [NO_UNITY b.cc] [FUZZED c.cc]
#               [PRECOMPILED control] [UNOPTIMIZED | HOT | ALWAYS_OPTIMIZED] [LIGHTLY_OPTIMIZED sub])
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
# - HOT marks a component that computes for every WAL record or page. It gets -O2, and the others the options in
#   HELIUM_LIGHTLY_OPTIMIZED.
# - LIGHTLY_OPTIMIZED lists the subdirectories of a hot component that manage it, or spend their time in system calls.
# - ALWAYS_OPTIMIZED marks a hot component that loops over bytes or pages. Sanitizer builds optimize only these,
#   with HELIUM_LIGHTLY_OPTIMIZED.
function(add_component name)
  cmake_parse_arguments(PARSE_ARGV 1 ARG "UNOPTIMIZED;HOT;ALWAYS_OPTIMIZED" "PRECOMPILED" "DEPS;LIBS;EXCLUDE;NO_UNITY;FUZZED;LIGHTLY_OPTIMIZED")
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
  if(HELIUM_FUZZ AND ARG_FUZZED)
    list(REMOVE_ITEM sources ${ARG_FUZZED})
    add_sources(${name} ${ARG_FUZZED} APART ${ARG_NO_UNITY} OPTIONS -fsanitize=fuzzer-no-link)
  elseif(HELIUM_FUZZ AND fuzzers)
    target_compile_options(${name} PRIVATE -fsanitize=fuzzer-no-link)
  endif()
  if(TARGET "${HELIUM_GROUP}")
    list(REMOVE_ITEM sources ${ARG_NO_UNITY})
    join_group(${name} ${sources})
    target_sources(${name} PRIVATE ${ARG_NO_UNITY} $<TARGET_OBJECTS:empty>)
  elseif(ARG_LIGHTLY_OPTIMIZED AND HELIUM_LIGHTLY_OPTIMIZED AND NOT HELIUM_UNIT_ONLY)
    list(JOIN ARG_LIGHTLY_OPTIMIZED "|" dirs)
    set(others ${sources})
    list(FILTER others INCLUDE REGEX "^(${dirs})/")
    list(REMOVE_ITEM sources ${others})
    add_sources(${name} ${sources} APART ${ARG_NO_UNITY})  # These come first, because the linker keeps the first copy of a template.
    add_sources(${name} ${others} APART ${ARG_NO_UNITY} OPTIONS ${HELIUM_LIGHTLY_OPTIMIZED})
  else()
    add_sources(${name} ${sources} APART ${ARG_NO_UNITY})
  endif()
  target_link_libraries(${name} PUBLIC ${ARG_DEPS} ${ARG_LIBS} project_options Threads::Threads)
  if(ARG_UNOPTIMIZED OR (HELIUM_UNIT_ONLY AND NOT ARG_ALWAYS_OPTIMIZED))
    target_compile_options(${name} PRIVATE ${HELIUM_UNOPTIMIZED})
  elseif(HELIUM_UNIT_ONLY OR NOT (ARG_HOT OR ARG_ALWAYS_OPTIMIZED))
    target_compile_options(${name} PRIVATE ${HELIUM_LIGHTLY_OPTIMIZED})
  endif()
  use_precompiled_header(${name} ${ARG_PRECOMPILED})

  # A build checks the dependencies of a group's components only if it keeps them apart, as the sanitizer builds do. Builds
  # without sanitizers check those of all other components.
  if((HELIUM_GROUP AND NOT TARGET "${HELIUM_GROUP}") OR (NOT HELIUM_GROUP AND NOT HELIUM_UNIT_ONLY))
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

# add_components(common/base common/io) adds the components in these directories under src/.
function(add_components)
  foreach(directory ${ARGN})
    add_subdirectory(src/${directory})
  endforeach()
endfunction()

# add_component_group(node_group [PRECOMPILED control] node/limits node/daemons) adds UNOPTIMIZED components that programs use
# together. With HELIUM_UNITY, their sources share units in the group's library, except in sanitizer builds. That takes less
# than half of the time, because g++ instantiates the same templates again in each unit. Names in anonymous namespaces must
# therefore be distinct within the group.
function(add_component_group HELIUM_GROUP)
  cmake_parse_arguments(PARSE_ARGV 1 ARG "" "PRECOMPILED" "")
  if(NOT HELIUM_UNITY OR HELIUM_UNIT_ONLY)
    add_components(${ARG_UNPARSED_ARGUMENTS})
    return()
  endif()
  add_library(${HELIUM_GROUP} STATIC)
  add_components(${ARG_UNPARSED_ARGUMENTS})
  get_target_property(sources ${HELIUM_GROUP} SOURCES_OF_COMPONENTS)
  add_sources(${HELIUM_GROUP} ${sources})
  target_compile_options(${HELIUM_GROUP} PRIVATE ${HELIUM_UNOPTIMIZED})
  use_precompiled_header(${HELIUM_GROUP} ${ARG_PRECOMPILED})
endfunction()

# Gives sources of a component to the current group. Whatever links the component then also links the group's library.
function(join_group component)
  list(TRANSFORM ARGN PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/)
  set_property(TARGET ${HELIUM_GROUP} APPEND PROPERTY SOURCES_OF_COMPONENTS ${ARGN})
  target_compile_definitions(${HELIUM_GROUP} PRIVATE $<TARGET_PROPERTY:${component},COMPILE_DEFINITIONS>)
  target_link_libraries(${HELIUM_GROUP} PRIVATE ${component})
  target_link_libraries(${component} PRIVATE ${HELIUM_GROUP})
endfunction()

# add_daemon(safekeeper main.cc [UNOPTIMIZED | PREFER base] DEPS safekeeper http) builds a program that users run. Its source
# file gets the macro HELIUM_VERSION, which it prints for --version. The program is linked twice: NAME_bin in bin/ obeys
# failpoints, and NAME_installed, which "cmake --install" and the packages take, does not. PREFER lists the optimized libraries
# whose copies of templates the program must use, if it also has UNOPTIMIZED components.
function(add_daemon program source)
  cmake_parse_arguments(PARSE_ARGV 2 ARG "UNOPTIMIZED" "" "DEPS;LIBS;PREFER")
  if(ARG_UNOPTIMIZED)
    set(ARG_PREFER base wire http)
  endif()
  add_library(${program}_main OBJECT EXCLUDE_FROM_ALL ${source})
  target_link_libraries(${program}_main PUBLIC ${ARG_DEPS} ${ARG_LIBS})
  target_compile_definitions(${program}_main PRIVATE HELIUM_VERSION="${HELIUM_VERSION}")
  if(ARG_UNOPTIMIZED OR HELIUM_UNIT_ONLY)
    target_compile_options(${program}_main PRIVATE ${HELIUM_UNOPTIMIZED})
  else()
    target_compile_options(${program}_main PRIVATE ${HELIUM_LIGHTLY_OPTIMIZED})
  endif()
  # mold keeps the first copy of each template. That must be an optimized one, so that JSON and strings are fast everywhere.
  foreach(library ${ARG_PREFER})
    target_link_options(${program}_main INTERFACE $<TARGET_FILE:${library}>)
  endforeach()
  use_precompiled_header(${program}_main)
  foreach(variant bin installed)
    add_executable(${program}_${variant})
    set_target_properties(${program}_${variant} PROPERTIES OUTPUT_NAME ${program} EXCLUDE_FROM_ALL ${HELIUM_UNIT_ONLY}
                          RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/${variant})
    add_dependencies(programs ${program}_${variant})
  endforeach()
  target_link_libraries(${program}_bin PRIVATE ${program}_main failpoints_enabled)
  target_link_libraries(${program}_installed PRIVATE ${program}_main failpoints_disabled)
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
