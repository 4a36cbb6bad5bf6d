#include "authz/attributes.hpp"

#include "skiff/api/selector.hpp"

namespace skiff::apiserver {

void Attributes::narrow(std::string_view label_selector, std::string_view field_selector) {
  constexpr std::string_view kVolumesOf = "skiff.io/node=";
  if (verb == "list" || verb == "watch") {
    const bool one_node = resource == "persistentvolumes" &&
                          label_selector.starts_with(kVolumesOf) &&
                          label_selector.find(',') == std::string_view::npos;
    if (one_node) node_name = label_selector.substr(kVolumesOf.size());
    // By the parser that selects: two readings of one text could be played off against each other.
    if (const auto selector = api::FieldSelector::parse(field_selector)) {
      for (const auto& [field, equal, value] : selector->requirements()) {
        if (equal && field == "metadata.name" && name.empty()) name = value;
        if (equal && field == "spec.nodeName") node_name = value;
      }
    }
  }
  if (group.empty() && resource == "namespaces" && ns.empty()) ns = name;
}

Error forbidden_error(const User& user, const Attributes& a) {
  if (!a.is_resource) {
    return {Code::forbidden,
            "forbidden: User \"" + user.name + "\" cannot " + a.verb + " path \"" + a.path + "\""};
  }
  std::string qualified = a.resource;
  if (!a.group.empty()) qualified += "." + a.group;
  const std::string resource =
      a.subresource.empty() ? a.resource : a.resource + "/" + a.subresource;
  std::string message = qualified;
  if (!a.name.empty()) message += " \"" + a.name + "\"";
  message += " is forbidden: User \"" + user.name + "\" cannot " + a.verb + " resource \"" +
             resource + "\" in API group \"" + a.group + "\"";
  message += a.ns.empty() ? " at the cluster scope" : " in the namespace \"" + a.ns + "\"";
  auto details = std::make_shared<ErrorDetails>();
  details->name = a.name;
  details->group = a.group;
  details->kind = a.resource;
  return {Code::forbidden, std::move(message), std::move(details)};
}

}  // namespace skiff::apiserver
