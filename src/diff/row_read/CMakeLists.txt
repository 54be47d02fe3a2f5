add_component(diff_row_read DEPS base diff_base)
