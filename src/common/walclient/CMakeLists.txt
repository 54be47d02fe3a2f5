add_component(walclient DEPS base io auth pg wire)
