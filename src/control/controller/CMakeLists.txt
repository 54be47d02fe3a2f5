add_component(controller DEPS core nodes placement)
target_compile_options(controller PRIVATE ${HELIUM_BARELY_OPTIMIZED})
