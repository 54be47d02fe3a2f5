# Checks the compiler, and gives the programs its runtime libraries. GCC builds Helium. clang builds only the tests that
# need its sanitizers, its fuzzer or its analyses, and uses GCC's standard library.
set(advice "Unset CXX, delete CMakeCache.txt and CMakeFiles in ${CMAKE_BINARY_DIR}, and run scripts/build, which finds or installs GCC 16.")
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  set(gcc ${CMAKE_CXX_COMPILER})
  # A cross compiler may be GCC 15, because scripts/toolchain cannot always get a newer one.
  if(CMAKE_CXX_COMPILER_VERSION VERSION_LESS 15 OR (CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16 AND NOT CMAKE_CROSSCOMPILING))
    message(FATAL_ERROR "Helium needs GCC 16 or later, but ${gcc} is version ${CMAKE_CXX_COMPILER_VERSION}. ${advice}")
  endif()
elseif(CMAKE_CXX_COMPILER_ID STREQUAL Clang AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 22)
  set(gcc g++)
  execute_process(COMMAND ${gcc} -print-libgcc-file-name OUTPUT_VARIABLE libgcc COMMAND_ERROR_IS_FATAL ANY)
  cmake_path(GET libgcc PARENT_PATH gcc_dir)
  string(APPEND CMAKE_CXX_FLAGS " --gcc-install-dir=${gcc_dir}")
else()
  message(FATAL_ERROR "Helium needs GCC 16 or later, but the compiler is ${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}. ${advice}")
endif()

# A system's own libstdc++ can be older than the compiler, so every program loads a copy from the directory "libraries" beside
# it. That also works in a sandbox and in a package.
set(CMAKE_INSTALL_RPATH $ORIGIN/libraries)
set(CMAKE_BUILD_WITH_INSTALL_RPATH ON)
foreach(name libstdc++.so.6 libgcc_s.so.1)
  execute_process(COMMAND ${gcc} -print-file-name=${name} OUTPUT_VARIABLE library OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  set(copy ${CMAKE_BINARY_DIR}/bin/libraries/${name})
  if(NOT EXISTS ${copy} OR NOT ${copy} IS_NEWER_THAN ${library})  # The rename leaves the old file to running programs.
    file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/bin/libraries)
    execute_process(COMMAND ${CMAKE_STRIP} --strip-unneeded -o ${copy}.new ${library} COMMAND_ERROR_IS_FATAL ANY)
    file(RENAME ${copy}.new ${copy})
  endif()
endforeach()
foreach(directory installed tests fuzz)
  file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/${directory})
  file(CREATE_LINK ../bin/libraries ${CMAKE_BINARY_DIR}/${directory}/libraries SYMBOLIC)
endforeach()
