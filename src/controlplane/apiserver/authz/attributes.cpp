#include "skiff/controlplane/apiserver/attributes.hpp"

#include "authz/node_authorizer.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::apiserver {

// Uses the parsers that select the objects, so that what is authorized is what is served.
void Attributes::set_selectors(std::string_view labels, std::string_view fields) {
  if (verb == "list" || verb == "watch" || verb == "deletecollection") {
    label_selector = labels;
    field_selector = fields;
  }
  const bool volumes = group.empty() && resource == "persistentvolumes";
  if (const auto selector = api::FieldSelector::parse(field_selector)) {
    for (const auto& [field, equal, value] : selector->requirements()) {
      if (equal && !volumes && field == "spec.nodeName") node_name = value;
    }
  }
  if (const auto selector = api::LabelSelector::parse(volumes ? label_selector : "")) {
    for (const auto& [key, op, values] : selector->requirements()) {
      const bool equal = op == api::LabelSelector::Operator::in && values.size() == 1;
      if (equal && key == kVolumeNodeLabel) node_name = values.front();
    }
  }
}

void Attributes::narrow(std::string_view labels, std::string_view fields) {
  set_selectors(labels, fields);
  if (const auto selector =
          api::FieldSelector::parse(verb == "deletecollection" ? "" : field_selector)) {
    for (const auto& [field, equal, value] : selector->requirements()) {
      if (equal && field == "metadata.name" && name.empty()) name = value;
    }
  }
  if (group.empty() && resource == "namespaces" && ns.empty()) ns = name;
}

Error forbidden_error(const User& user, const Attributes& a) {
  if (!a.is_resource) {
    return {Code::forbidden,
            "forbidden: User \"" + user.name + "\" cannot " + a.verb + " path \"" + a.path + "\"",
            std::make_shared<ErrorDetails>()};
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
