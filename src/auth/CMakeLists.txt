add_component(auth DEPS base LIBS fmt::fmt)
