find_package(CLI11 REQUIRED)
add_component(cli UNOPTIMIZED DEPS process core people api restore LIBS CLI11::CLI11)
target_compile_definitions(cli PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
add_daemon(helium main.cc UNOPTIMIZED DEPS cli)
