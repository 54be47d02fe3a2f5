# The simulation compiles these two by itself, and takes everything else from here.
add_component(walclient DEPS base io auth pg wire NO_UNITY proposer.cc membership_change.cc)
