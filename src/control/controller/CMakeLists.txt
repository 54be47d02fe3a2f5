add_component(controller UNOPTIMIZED DEPS core nodes placement)
