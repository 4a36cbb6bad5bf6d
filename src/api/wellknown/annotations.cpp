// Reads the annotations that the headers of this module describe.
#include "skiff/api/view.hpp"
#include "skiff/api/wellknown/autonomous_node.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::wellknown {

bool is_autonomous(const api::Value& node) {
  return api::ObjectView(node).annotations()[kAutonomousNode] == "true";
}

std::vector<ReservedPort> reserved_ports(const api::Value& node) {
  std::vector<ReservedPort> out;
  for (const api::Member& annotation : api::ObjectView(node).annotations().json().members()) {
    const std::string_view key = annotation.name;
    if (!key.starts_with(kReservedPortsPrefix)) continue;
    const std::string owner(key.substr(kReservedPortsPrefix.size()));
    for (std::string_view entry : split_nonempty(annotation.value.as_string(), ",")) {
      const std::string protocol(next_token(entry, '/'));
      const auto number = parse_integer<std::uint16_t>(entry);
      if (number) out.push_back({protocol, *number, owner});
    }
  }
  return out;
}

}  // namespace skiff::wellknown
