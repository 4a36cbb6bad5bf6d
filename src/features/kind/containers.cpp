#include "containers.hpp"

#include <fmt/format.h>

#include <map>
#include <memory>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::kind {
namespace {

// Null if there is no such container, or no engine.
api::Value inspect_container(const std::string& name) {
  const auto ask = [&](const char* engine) {
    return sys::run_program({.argv = {engine, "container", "inspect", "--", name}, .timeout = 5s});
  };
  const std::string provider = cmdutil::getenv_or_empty("KIND_EXPERIMENTAL_PROVIDER");
  auto answer = ask(provider == "podman" ? "podman" : "docker");
  if (provider.empty() && !answer && answer.error().code == Code::not_found) answer = ask("podman");
  if (!answer || answer->status != 0) return {};
  const auto list = api::parse_json(answer->output);
  return list ? (*list)[std::size_t{0}] : api::Value();
}

}  // namespace

PublishedPorts ports_of_engine() {
  return [known = std::make_shared<std::map<std::string, api::Value>>()](
             const std::string& container, std::uint16_t port) -> std::optional<std::uint16_t> {
    if (!known->contains(container)) known->emplace(container, inspect_container(container));
    const api::Value& ports = known->at(container)["NetworkSettings"]["Ports"];
    for (const api::Value& binding : ports[fmt::format("{}/tcp", port)].items()) {
      if (contains({"", "0.0.0.0", "127.0.0.1", "::", "::1"}, binding["HostIp"].as_string()))
        return parse_integer<std::uint16_t>(binding["HostPort"].as_string());
    }
    return std::nullopt;
  };
}

}  // namespace skiff::kind
