#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"

namespace skiff::registry {

std::optional<std::string> summary_of(const store::Item& item) {
  const bool has_data =
      item.key.starts_with("/core/secrets/") || item.key.starts_with("/core/configmaps/");
  if (!has_data && !item.key.starts_with(kCrdKeys)) return std::nullopt;
  std::string out = "{";
  const auto add = [&](std::string_view name, std::string_view value) {
    out.append(out.back() == '{' ? "" : ",").append(name).append(":").append(value);
    return out.size() <= item.value.size() / 8;  // a summary never leaves memory
  };
  const bool complete = scan::members(item.value, [&](auto name, auto value) {
    if (name == R"("spec")") return true;
    if (name != R"("data")" && name != R"("binaryData")") return add(name, value);
    add(name, "{");
    if (!scan::members(value, [&](auto key, auto) { return add(key, R"("")"); })) return false;
    out += '}';
    return true;
  });
  return complete ? std::optional(out + '}') : std::nullopt;
}

}  // namespace skiff::registry
