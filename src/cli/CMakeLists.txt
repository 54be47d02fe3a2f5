find_package(CLI11 REQUIRED)
# It uses the declarations of control/admin to encode requests, but must link nothing of the control plane.
add_component(cli UNOPTIMIZED PRECOMPILED control DEPS state LIBS CLI11::CLI11)
add_subdirectory(offline)
