add_component(io DEPS base)
