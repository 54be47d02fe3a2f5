add_component(limits DEPS base io)
target_compile_options(limits PRIVATE ${HELIUM_BARELY_OPTIMIZED})
