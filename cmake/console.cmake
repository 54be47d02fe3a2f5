# embed_console(TARGET) builds the web console (console/) with npm and esbuild, and links its files into TARGET as the
# symbols helium_console_begin and helium_console_end. A sanitizer build gets no files, so it needs no Node.
function(embed_console target)
  set(archive ${CMAKE_BINARY_DIR}/console.archive)
  if(HELIUM_UNIT_ONLY)
    file(CONFIGURE OUTPUT ${archive} CONTENT "")
    file(CONFIGURE OUTPUT ${archive}.h CONTENT "")
  else()
    set(dir ${PROJECT_SOURCE_DIR}/console)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${dir}/src/*)
    add_custom_command(OUTPUT ${archive} ${archive}.h COMMENT "Building the console" VERBATIM
      COMMAND ${PROJECT_SOURCE_DIR}/scripts/console_archive ${CMAKE_BINARY_DIR}/console ${archive}
      DEPENDS ${sources} ${dir}/build.mjs ${dir}/package-lock.json ${PROJECT_SOURCE_DIR}/scripts/console_archive)
  endif()
  set(source ${CMAKE_BINARY_DIR}/console_archive.cc)
  # ccache does not look at the file that .incbin names, so the source includes a header with that file's checksum.
  file(CONFIGURE OUTPUT ${source} CONTENT [[
#include "console.archive.h"
asm(R"(
  .pushsection .rodata
  .globl helium_console_begin, helium_console_end
helium_console_begin:
  .incbin "console.archive"
helium_console_end:
  .popsection
)");
]])
  set_property(SOURCE ${source} APPEND PROPERTY OBJECT_DEPENDS ${archive})
  set_property(SOURCE ${source} APPEND PROPERTY COMPILE_OPTIONS -Wa,-I${CMAKE_BINARY_DIR})
  target_sources(${target} PRIVATE ${source} ${archive})
endfunction()
