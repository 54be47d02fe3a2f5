add_component(relay DEPS node http wire)
