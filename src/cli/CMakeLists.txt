find_package(CLI11 REQUIRED)
add_component(cli UNOPTIMIZED PRECOMPILED control DEPS admin LIBS CLI11::CLI11)
target_compile_definitions(cli PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
add_daemon(helium main.cc UNOPTIMIZED DEPS cli)
# Half of a short command's time is spent in CLI11. The linker keeps the first copy of it, and base has an optimized one.
target_link_options(helium_main INTERFACE LINKER:--whole-archive,$<TARGET_FILE:base>,--no-whole-archive)
