#include "layer/background.h"

#include <sched.h>

namespace helium::layer {
namespace {
thread_local bool is_background_thread = false;
}

void work_in_background() {
  is_background_thread = true;
  const sched_param none{};
  sched_setscheduler(0, SCHED_BATCH, &none);
}

bool works_in_background() { return is_background_thread; }

}  // namespace helium::layer
