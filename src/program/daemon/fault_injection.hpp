// Fault injection for end-to-end tests. It is off unless the process is started with
// SKIFF_TEST_FAULTS, the path of a file with one fault per line:
//
//   throw:COMPONENT                  on SIGUSR1, a task of the component throws
//   FAULT:COMPONENT:OPERATION:NAME   whenever the component works on an object of that name, it
//                                    does FAULT: exception, crash, overflow (the stack), spin,
//                                    sleep or allocate (without end). COMPONENT may be *.
//   worker:FAULT                     on SIGUSR1, an offloaded step does FAULT
//
// The file is read at startup and on SIGUSR1.
#pragma once

#include "skiff/lib/base/supervisor.hpp"

namespace skiff::daemon {

// Call before the API server and the components start.
void load_injected_faults(Supervisor* supervisor);
// Handles SIGUSR1.
void start_fault_injection(Supervisor* supervisor, TaskGroup& group);

}  // namespace skiff::daemon
