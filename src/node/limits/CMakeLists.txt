add_component(limits UNOPTIMIZED DEPS base io)
