# Settings that keep builds short (docs/internals/hacking.md). No compiler input contains the path of the clone, so all clones
# share ccache's results.
add_compile_options(-ffile-prefix-map=${PROJECT_SOURCE_DIR}=.)

# Compilers are faster when their memory is in huge pages, and g++ is faster when it rarely collects garbage.
add_compile_options($<$<CXX_COMPILER_ID:GNU>:--param=ggc-min-heapsize=786432>)
# Without this option, g++ -O0 generates a function for each use of std::move or std::forward with a new type.
add_compile_options($<$<CXX_COMPILER_ID:GNU>:-ffold-simple-inlines>)
set(CMAKE_CXX_COMPILER_LAUNCHER env GLIBC_TUNABLES=glibc.malloc.hugetlb=1)
find_program(HELIUM_CCACHE ccache)
if(HELIUM_CCACHE)  # DEPEND avoids an extra preprocessor run. ccache requires SLOPPINESS for precompiled headers.
  list(APPEND CMAKE_CXX_COMPILER_LAUNCHER CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
       CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_PCH_EXTSUM=1 ${HELIUM_CCACHE})
endif()

# add_sources(layer a.cc b.cc [APART b.cc] [OPTIONS -O0]) adds sources to a target, with further compiler options. With
# HELIUM_UNITY, all sources except those after APART are combined into a few units of equal size. CMake's own UNITY_BUILD
# is not used because it includes sources by absolute path, so its units differ between clones.
set(HELIUM_SOURCES_PER_UNIT 80)
if(HELIUM_UNITY)  # g++ treats included sources as headers, and warns of file-local types in them
  add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
endif()
function(add_sources target)
  cmake_parse_arguments(PARSE_ARGV 1 ARG "" "" "APART;OPTIONS")
  set(lines)
  foreach(source ${ARG_UNPARSED_ARGUMENTS})
    if(HELIUM_UNITY AND NOT source IN_LIST ARG_APART)
      get_filename_component(source ${source} ABSOLUTE)
      file(RELATIVE_PATH path ${PROJECT_SOURCE_DIR}/src ${source})
      list(APPEND lines "#include \"${path}\"\n")
    else()
      target_sources(${target} PRIVATE ${source})
      set_property(SOURCE ${source} APPEND PROPERTY COMPILE_OPTIONS ${ARG_OPTIONS})
    endif()
  endforeach()
  list(LENGTH lines count)
  if(count EQUAL 0)
    return()
  endif()
  math(EXPR last "${count} - 1")
  math(EXPR size "${last} / (${last} / ${HELIUM_SOURCES_PER_UNIT} + 1) + 1")
  foreach(first RANGE 0 ${last} ${size})
    list(SUBLIST lines ${first} ${size} part)
    string(CONCAT text ${part})
    string(REGEX MATCH "([a-z0-9_]+)/([a-z0-9_]+)\\.cc" _ "${text}")
    set(unit ${CMAKE_CURRENT_BINARY_DIR}/from_${CMAKE_MATCH_1}_${CMAKE_MATCH_2}.cc)
    file(CONFIGURE OUTPUT ${unit} CONTENT "${text}")
    target_sources(${target} PRIVATE ${unit})
    set_property(SOURCE ${unit} APPEND PROPERTY COMPILE_OPTIONS ${ARG_OPTIONS})
  endforeach()
endfunction()

if(CMAKE_CXX_FLAGS MATCHES "sanitize=address,undefined")  # ccache 4.7 knows only the old name of this option.
  configure_file(cmake/unchecked_headers.txt unchecked_headers.txt COPYONLY)
  add_compile_options(-fsanitize-blacklist=unchecked_headers.txt)
endif()

# Packages compile everything with -O2. To save compile time, other builds do not optimize code whose speed does not
# matter, and only lightly optimize code that spends its time in system calls.
if(NOT HELIUM_OPTIMIZE_ALL)
  set(HELIUM_UNOPTIMIZED -O0)
  if(HELIUM_UNIT_ONLY AND CMAKE_CXX_COMPILER_ID STREQUAL Clang)
    set(HELIUM_LIGHTLY_OPTIMIZED -O1 -mllvm=-inline-threshold=30 -mllvm=-inlinehint-threshold=60)
  elseif(NOT CMAKE_BUILD_TYPE STREQUAL Debug)
    set(HELIUM_LIGHTLY_OPTIMIZED -Og)
  endif()
endif()

include(cmake/precompiled/precompiled.cmake)
