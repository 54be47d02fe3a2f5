# Precompiles the headers that most units need, if HELIUM_PRECOMPILE is set. clang parses common.h once, and also
# generates the code of its templates once, with optimization. Components that are not optimized call that code.
#
# CMake's own precompiled headers cannot do this, and they differ between clones, which makes ccache miss. Here ccache
# compares NAME.pch.sum instead, which is a checksum of the preprocessed header and the compiler's options.
if(NOT CMAKE_CXX_COMPILER_ID STREQUAL Clang)
  set(HELIUM_PRECOMPILE OFF)
endif()

function(precompile_header name)
  string(TOUPPER ${CMAKE_BUILD_TYPE} type)
  separate_arguments(options UNIX_COMMAND "${CMAKE_CXX_FLAGS} ${CMAKE_CXX_FLAGS_${type}}")
  set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/precompile)
  add_custom_command(OUTPUT ${name}.pch DEPFILE ${name}.pch.d DEPENDS ${CMAKE_CXX_COMPILER} ${script} VERBATIM
    COMMAND ${script} ${name} ${CMAKE_CXX_COMPILER} ${options} ${CMAKE_CXX23_STANDARD_COMPILE_OPTION} -w -fPIC -DFMT_SHARED
            ${HELIUM_PROCESSOR_OPTIONS} ${HELIUM_HARDENING_OPTIONS} -fpch-instantiate-templates ${ARGN})
  add_custom_target(${name}_pch DEPENDS ${name}.pch)
endfunction()

if(HELIUM_PRECOMPILE)
  precompile_header(common -fpch-codegen)
  precompile_header(tests -DGTEST_HAS_PTHREAD=1 -include-pch common.pch)
  precompile_header(control -include-pch common.pch)
  foreach(name tests control)
    add_custom_command(OUTPUT ${name}.pch APPEND DEPENDS common.pch)
    add_dependencies(${name}_pch common_pch)
  endforeach()
endif()

# use_precompiled_header(TARGET [tests | control]) applies common.h, tests.h or control.h to the sources that the target has so far.
function(use_precompiled_header target)
  set(names ${ARGN} common)
  list(GET names 0 name)
  if(HELIUM_PRECOMPILE)  # Not validated: units differ only in -O, -fPIE, -pthread and coverage, which change no type.
    target_compile_options(${target} PRIVATE "SHELL:-Xclang -include-pch -Xclang ${name}.pch" "SHELL:-Xclang -fno-validate-pch")
    add_dependencies(${target} ${name}_pch)
    get_target_property(sources ${target} SOURCES)
    set_property(SOURCE ${sources} APPEND PROPERTY OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/${name}.pch)
  endif()
endfunction()

# Adds the code of common.h to the library that every program links.
function(add_precompiled_code target)
  if(HELIUM_PRECOMPILE)
    set(source ${CMAKE_CURRENT_BINARY_DIR}/precompiled_code.cc)
    file(CONFIGURE OUTPUT ${source} CONTENT "")
    target_sources(${target} PRIVATE ${source})
    set_property(SOURCE ${source} PROPERTY COMPILE_OPTIONS -Xclang -building-pch-with-obj -ffunction-sections)
  endif()
endfunction()
