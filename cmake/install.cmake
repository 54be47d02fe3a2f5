# The rules of "cmake --install". The programs find each other and the file layer in their own directory, so all of them
# go to lib/helium, and bin/helium is a link. scripts/package adds what only a package has. add_daemon() installs
# the programs.
install(TARGETS helium_vfs LIBRARY DESTINATION lib/helium)
install(DIRECTORY ${CMAKE_BINARY_DIR}/bin/libraries DESTINATION lib/helium)
install(CODE [[
  file(MAKE_DIRECTORY "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/bin")
  file(CREATE_LINK ../lib/helium/helium "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/bin/helium" SYMBOLIC)
]])
