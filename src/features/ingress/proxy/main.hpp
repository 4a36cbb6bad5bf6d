// The ingress proxy's process.
#pragma once

namespace skiff::ingress {

// Entry point of `skiff ingress-proxy`. Standard input is a socket connected to the node process.
int proxy_main();

}  // namespace skiff::ingress
