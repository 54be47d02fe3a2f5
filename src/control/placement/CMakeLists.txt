add_component(placement DEPS base)
