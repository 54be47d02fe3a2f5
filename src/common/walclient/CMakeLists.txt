# The simulation compiles its own copies of these two files, and links everything else from here.
add_component(walclient DEPS base io auth pg wire NO_UNITY proposer.cc membership_change.cc)
