# The NO_UNITY files define the same names in their anonymous namespaces, so they cannot share a unity build.
add_component(redo HOT DEPS base pg
  NO_UNITY brin_redo.cc btree_redo.cc gin_redo.cc gist_redo.cc hash_redo.cc spgist_redo.cc heap_redo.cc)
add_daemon(redo_oracle oracle_main.cc DEPS redo)
