cmake_minimum_required(VERSION 4.4)
if(NOT DEFINED ENV{CXX})  # CMake prefers c++, which can be another compiler than the one that scripts/toolchain has checked.
  set(ENV{CXX} g++)
endif()
project(helium LANGUAGES CXX)
# project() does not accept the version of a release candidate.
file(STRINGS VERSION HELIUM_VERSION)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS VERSION)

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(CMAKE_LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()

option(HELIUM_FUZZ "build the libFuzzer targets (clang only)" OFF)
option(HELIUM_UNIT_ONLY "build libraries and unit tests, and daemons only on request (sanitizer builds)" OFF)
# Warnings are errors only with the compilers that ./check uses, so that a newer compiler cannot break a user's build.
set(is_tested_compiler OFF)
if("${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}" MATCHES "^(GNU 16|Clang 22)\\.")
  set(is_tested_compiler ON)
endif()
option(HELIUM_WERROR "treat warnings as errors" ${is_tested_compiler})
option(HELIUM_UNITY "compile several sources of a component as one: less time for all, more for a change of one" OFF)
option(HELIUM_PRECOMPILE "precompile common headers and templates, once for all components" OFF)
option(HELIUM_OPTIMIZE_ALL "also optimize the components that handle no queries, commits or pages" ON)

# Helium needs the processor's CRC-32C instructions. On arm64, char is made signed as on x86-64, so that both
# architectures compare and convert bytes alike.
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  set(HELIUM_PROCESSOR_OPTIONS -msse4.2)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL aarch64)
  set(HELIUM_PROCESSOR_OPTIONS -march=armv8-a+crc -fsigned-char)
else()
  message(FATAL_ERROR "Helium supports x86-64 and arm64, but this processor is ${CMAKE_SYSTEM_PROCESSOR}.")
endif()
include(cmake/compiler.cmake)
include(cmake/hardening.cmake)
include(cmake/compile_time.cmake)

# Only installed programs get a build id, which is a hash of the whole program.
add_link_options(LINKER:--gc-sections,--as-needed,--build-id=none)
find_program(HELIUM_MOLD mold)
if(HELIUM_MOLD AND NOT CMAKE_CROSSCOMPILING)
  # The data begins on a page boundary. Otherwise mold 1.10 can place .tbss, and with it the start of the RELRO range, in
  # the last bytes of a page that no segment maps. Such a program cannot start, and any change of its size can cause this.
  add_link_options(-fuse-ld=mold LINKER:-z,separate-code)
  add_link_options(LINKER:--no-threads)  # The build keeps all cores busy, and threads cost a third more processor time.
  # Helium does not need libatomic, and mold 2.37 cannot read the linker script with which GCC 16 adds it.
  add_link_options($<$<CXX_COMPILER_ID:GNU>:-fno-link-libatomic>)
endif()

add_library(project_options INTERFACE)
target_compile_options(project_options INTERFACE -Wall -Wextra -Wno-missing-field-initializers)
if(CMAKE_CXX_COMPILER_ID STREQUAL Clang)
  target_compile_options(project_options INTERFACE -Wthread-safety)
else()
  # g++ reports these wrongly: the first for std::variant and std::string, the second for Asio's coroutines, and the third
  # for a function that takes a temporary string and returns a reference to something else.
  target_compile_options(project_options INTERFACE -Wno-maybe-uninitialized -Wno-mismatched-new-delete -Wno-dangling-reference)
  # Without this option, g++ inlines no function with a public name under -fPIC.
  target_compile_options(project_options INTERFACE -fno-semantic-interposition)
endif()
if(HELIUM_WERROR)
  target_compile_options(project_options INTERFACE -Werror)
endif()
target_compile_options(project_options INTERFACE ${HELIUM_PROCESSOR_OPTIONS})
target_include_directories(project_options INTERFACE ${CMAKE_SOURCE_DIR}/src)

find_package(Threads REQUIRED)
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(GTest REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(PkgConfig REQUIRED)

# Builds the programs that users run, without the tests.
add_custom_target(programs)
# Links each library against its declared dependencies alone.
add_custom_target(link_checks)

# The only source of a component whose group compiles all others (cmake/component.cmake).
file(CONFIGURE OUTPUT empty.cc CONTENT "")
add_library(empty OBJECT ${CMAKE_BINARY_DIR}/empty.cc)

# Lets tests find files in the source tree and the build directory (src/common/base/testing/source_dir.h).
add_library(source_dir STATIC cmake/source_dir.cc)
target_link_libraries(source_dir PRIVATE project_options)
target_compile_definitions(source_dir PRIVATE HELIUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}" HELIUM_BUILD_DIR="${PROJECT_BINARY_DIR}")

add_library(test_main STATIC src/common/base/testing/test_main.cc)
target_link_libraries(test_main PUBLIC GTest::gtest GTest::gmock project_options)

# Every program links one of these two (src/common/failpoints/README.md).
foreach(variant enabled disabled)
  add_library(failpoints_${variant} OBJECT src/common/failpoints/${variant}.cc)
  target_link_libraries(failpoints_${variant} PRIVATE project_options)
endforeach()

enable_testing()
include(cmake/component.cmake)
include(cmake/console.cmake)

# Components are listed in dependency order. A component may use only those listed before it.
add_components(
    common/base common/io common/auth common/pg common/wire common/http common/process common/object_store common/redo
    common/walclient common/broker_client common/web_token common/sandbox common/state
    broker
    safekeeper safekeeper/sim
    pageserver/layer pageserver
    compute/vfs compute/agent compute/transfer
    proxy/postgrest proxy
    diff/file diff/merge_report diff/identities diff/base diff/schema diff/rows diff/row_read diff/merge
    diff)
add_component_group(follower_group follower/base follower/logical follower)
add_component_group(node_group node/limits node/daemons node/endpoints node/supervisor)
add_components(node/relay control/placement)
add_component_group(control_group PRECOMPILED control
    control/store control/election control/features/backup control/clients control/core control/features/sources
    control/nodes control/restore control/features/jobs control/features/people control/features/merges control/features/mcp
    control/features/copies control/features/upgrade control/features/webhooks control/features/verification
    control/features/encryption control/features/store_move control/controller control/findings control/admin)
add_components(control/api control/sim cli)
add_dependencies(programs helium_vfs)
# Builds what the cluster of ./quickstart runs.
add_custom_target(demo)
add_dependencies(demo helium_bin helium_control_bin helium_proxy_bin helium_diff_bin helium_transfer_bin compute_ctl_bin
                 helium_follower_bin helium_node_bin helium_vfs pageserver_bin safekeeper_bin storage_broker_bin)
add_subdirectory(tools)
add_subdirectory(bench)
include(cmake/install.cmake)
