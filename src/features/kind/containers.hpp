// Finds the containers that a script has started beside the cluster, such as registries. kind's
// nodes reach them by name, in Docker's network; skiff reaches the ports that they publish.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

namespace skiff::kind {

// The port of the host's loopback interface that leads to a TCP port of a running container.
using PublishedPorts =
    std::function<std::optional<std::uint16_t>(const std::string& container, std::uint16_t port)>;

// The result asks the engine that kind would use, once for each container, and blocks.
PublishedPorts ports_of_engine();

}  // namespace skiff::kind
