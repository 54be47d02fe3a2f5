add_component(controller UNOPTIMIZED PRECOMPILED control DEPS core nodes placement)
