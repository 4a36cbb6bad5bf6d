#include "skiff/lib/base/step_limit.hpp"

namespace skiff {

void StepLimit::throw_out_of_memory() { throw OutOfMemory(); }
void StepLimit::throw_out_of_time() { throw OutOfTime(); }

}  // namespace skiff
