// Sandboxes the ingress proxy before it accepts traffic. It parses untrusted input, so a compromise
// must not grant further access.
#pragma once

#include "skiff/base/result.hpp"

namespace skiff::ingress {

// A user of its own, no capabilities, no way to get any, and only the system calls that a proxy
// needs: sockets that connect, memory that is not code, no files. Called with one thread running.
// Without root the user stays what it is.
Result<void> enter_jail();

}  // namespace skiff::ingress
