# The rules of "cmake --install". The programs find each other and the file layer in their own directory, so all of them
# go to lib/helium, and bin/helium is a link. scripts/package adds what only a package has.
set(installed_programs helium helium_control helium_proxy helium_transfer compute_ctl pageserver safekeeper storage_broker
    helium_diff helium_node layer_dump wal_dump)
list(TRANSFORM installed_programs APPEND _bin)
install(TARGETS ${installed_programs} helium_vfs RUNTIME DESTINATION lib/helium LIBRARY DESTINATION lib/helium)
install(CODE [[
  file(MAKE_DIRECTORY "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/bin")
  file(CREATE_LINK ../lib/helium/helium "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/bin/helium" SYMBOLIC)
]])
