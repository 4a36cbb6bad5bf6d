#include "translation.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::kind {

void Translation::append_flag(const std::string& name, std::string_view element) {
  std::string& list = flags[name];
  if (std::ranges::count(split(list, ','), element) != 0) return;
  list.append(list.empty() ? "" : ",").append(element);
}

void Translation::add_gate(std::string_view setting, const std::string& name, bool enabled) {
  if (name == "KubeletInUserNamespace")
    return findings.warn("the feature gate " + name, "nodes run without root in any case");
  if (!findings.check(setting, api::check_gate(release, name, enabled))) return;
  if (gates.emplace(name, enabled).first->second != enabled)
    findings.refuse(setting, "the feature gate " + name + " must be the same in all components");
}

void Translation::take_gates(std::string_view setting, api::Value& arguments) {
  const std::optional<std::string> text = take_text(arguments, {"feature-gates"});
  if (!text) return;
  const std::string name = fmt::format("{}.feature-gates", setting);
  const Result<api::GateSettings> parsed = api::parse_gate_settings(*text);
  if (!findings.check(name, parsed)) return;
  for (const auto& [gate, enabled] : *parsed) add_gate(name, gate, enabled);
}

bool is_within(std::string_view path, std::string_view directory) {
  return path.starts_with(directory) &&
         (path.size() == directory.size() || path[directory.size()] == '/');
}

std::optional<std::string> path_on_host(const localcluster::NodeSettings& node,
                                        const std::string& path) {
  std::optional<std::string> out;
  for (const localcluster::NodeMount& mount : node.mounts) {  // a later one covers an earlier one
    if (is_within(path, mount.target)) out = mount.source + path.substr(mount.target.size());
  }
  return out;
}

}  // namespace skiff::kind
