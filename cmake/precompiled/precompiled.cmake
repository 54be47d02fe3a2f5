# Precompiles the headers that most units need, if HELIUM_PRECOMPILE is set. With clang, it also generates the code of
# common_templates.h once, with optimization. Components that are not optimized call that code.
#
# CMake's own precompiled headers differ between clones, which makes ccache miss. Here ccache compares a checksum of the
# preprocessed header and the compiler's options instead.
function(precompile_header output header)
  string(TOUPPER ${CMAKE_BUILD_TYPE} type)
  separate_arguments(options UNIX_COMMAND "${CMAKE_CXX_FLAGS} ${CMAKE_CXX_FLAGS_${type}}")
  set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/precompile)
  add_custom_command(OUTPUT ${output} DEPFILE ${output}.d DEPENDS ${CMAKE_CXX_COMPILER} ${script} VERBATIM
    COMMAND ${script} ${output} ${header} ${CMAKE_CXX_COMPILER} ${options} ${CMAKE_CXX23_STANDARD_COMPILE_OPTION} -w -fPIC
            -DFMT_SHARED ${HELIUM_PROCESSOR_OPTIONS} ${HELIUM_HARDENING_OPTIONS} ${ARGN})
  add_custom_target(make_${output} DEPENDS ${output})
endfunction()

if(HELIUM_PRECOMPILE AND CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  # g++ accepts a header only in a unit with the same options, so it gets one for each level of optimization.
  set(CMAKE_CXX_COMPILE_OPTIONS_PIE -fPIC)
  add_compile_options(-pthread)  # gRPC adds this option to its users, so the other units need it too.
  set(options -pthread -fno-semantic-interposition -ffold-simple-inlines)
  foreach(level -O0 -Og -O2)
    precompile_header(common${level}.gch common.h ${level} ${options})
    precompile_header(control${level}.gch control.h ${level} ${options})
  endforeach()
  precompile_header(tests-O0.gch tests.h -O0 ${options} -DGTEST_HAS_PTHREAD=1)
  unset(options)
elseif(HELIUM_PRECOMPILE)
  precompile_header(common.pch common_templates.h -fpch-instantiate-templates -fpch-codegen)
  foreach(name tests control)
    precompile_header(${name}.pch ${name}.h -fpch-instantiate-templates -DGTEST_HAS_PTHREAD=1 -include-pch common.pch)
    add_custom_command(OUTPUT ${name}.pch APPEND DEPENDS common.pch)
    add_dependencies(make_${name}.pch make_common.pch)
  endforeach()
endif()

# use_precompiled_header(TARGET [tests | control]) applies common.h, tests.h or control.h to the sources that the target has so
# far. The target and those sources must have their -O options already.
function(use_precompiled_header target)
  if(NOT HELIUM_PRECOMPILE)
    return()
  endif()
  set(names ${ARGN} common)
  list(GET names 0 name)
  get_target_property(sources ${target} SOURCES)
  get_target_property(target_options ${target} COMPILE_OPTIONS)
  foreach(source ${sources})
    if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
      get_property(source_options SOURCE ${source} PROPERTY COMPILE_OPTIONS)
      set(levels -O2 ${target_options} ${source_options})
      list(FILTER levels INCLUDE REGEX "^-O")
      list(GET levels -1 level)
      set(header ${name}${level}.gch)
      set(options -include ${name}${level} -Winvalid-pch)
    else()  # Not validated: units differ only in -O, -fPIE, -pthread and coverage, which change no type.
      set(header ${name}.pch)
      set(options -Xclang -include-pch -Xclang ${header} -Xclang -fno-validate-pch)
    endif()
    # Another target may compile the same source without the header.
    set_property(SOURCE ${source} APPEND PROPERTY COMPILE_OPTIONS "$<$<STREQUAL:$<TARGET_PROPERTY:NAME>,${target}>:${options}>")
    set_property(SOURCE ${source} APPEND PROPERTY OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/${header})
    add_dependencies(${target} make_${header})
  endforeach()
endfunction()

# With clang, adds the code of common_templates.h to the library that every program links.
function(add_precompiled_code target)
  if(HELIUM_PRECOMPILE AND CMAKE_CXX_COMPILER_ID STREQUAL Clang)
    set(source ${CMAKE_CURRENT_BINARY_DIR}/precompiled_code.cc)
    file(CONFIGURE OUTPUT ${source} CONTENT "")
    target_sources(${target} PRIVATE ${source})
    set_property(SOURCE ${source} PROPERTY COMPILE_OPTIONS -Xclang -include-pch -Xclang common.pch -Xclang -fno-validate-pch
                 -Xclang -building-pch-with-obj -ffunction-sections)
    set_property(SOURCE ${source} PROPERTY OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/common.pch)
  endif()
endfunction()
