// Resolves a Service's backends from its EndpointSlices.
#include "skiff/client/endpoints.hpp"

namespace skiff::client {

using api::Value;

std::optional<std::string> port_name(const Value& service, std::int64_t number) {
  for (const Value& p : service["spec"]["ports"].items()) {
    if (p["port"].as_int() == number) return p["name"].as_string();
  }
  return std::nullopt;
}

std::string host_and_port(const std::string& address, std::int64_t port) {
  const bool v6 = address.find(':') != std::string::npos;
  return (v6 ? "[" + address + "]" : address) + ":" + std::to_string(port);
}

void append_ready(const Value& slice, const std::string& port, std::vector<std::string>& out) {
  for (const Value& p : slice["ports"].items()) {
    if (p["name"].as_string() != port || p["port"].is_null()) continue;
    for (const Value& e : slice["endpoints"].items()) {
      if (!e["conditions"]["ready"].as_bool(true)) continue;
      for (const Value& a : e["addresses"].items()) {
        out.push_back(host_and_port(a.as_string(), p["port"].as_int()));
      }
    }
  }
}

}  // namespace skiff::client
