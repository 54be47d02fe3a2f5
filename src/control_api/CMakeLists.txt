add_component(control_api DEPS control net)
target_compile_options(control_api PRIVATE ${HELIUM_BARELY_OPTIMIZED})
add_daemon(helium_control main.cc DEPS control_api)
