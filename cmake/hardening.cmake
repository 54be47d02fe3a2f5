# Debian's hardening options (dpkg-buildflags with hardening=+all). Every build without a sanitizer has them, so that the
# tests run the same code as the packages.
if(NOT HELIUM_UNIT_ONLY)
  set(HELIUM_HARDENING_OPTIONS -fstack-protector-strong -fstack-clash-protection -Wformat -Werror=format-security
      -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
  list(JOIN HELIUM_HARDENING_OPTIONS " " options)
  add_compile_options("SHELL:${options}")
  add_link_options(LINKER:-z,relro,-z,now $<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie>)
endif()
