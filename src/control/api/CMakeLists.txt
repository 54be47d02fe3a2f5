add_component(api DEPS core http)
target_compile_options(api PRIVATE ${HELIUM_BARELY_OPTIMIZED})
add_daemon(helium_control main.cc DEPS api)
