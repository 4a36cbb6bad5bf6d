// Normalizes and validates the settings that identify a node.
#include "node_identity.hpp"

#include <sys/utsname.h>

#include <cctype>

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::daemon {

std::string default_node_name() {
  constexpr std::size_t kMaxLabelValue = 63;  // the name is the value of kubernetes.io/hostname
  utsname names{};
  ::uname(&names);
  std::string name = lower(names.nodename).substr(0, kMaxLabelValue);
  for (char& c : name) {
    if ((std::isalnum(static_cast<unsigned char>(c)) == 0) && c != '.') c = '-';
  }
  std::vector<std::string> labels;
  for (const std::string_view part : split(name, '.')) {
    if (const std::string_view label = trim(part, "-"); !label.empty()) labels.emplace_back(label);
  }
  return labels.empty() ? "node" : join(labels, ".");
}

Result<void> check_node_metadata(const ServerOptions& options) {
  if (options.disabled("kubelet")) return {};
  api::Value node = api::Value::object();
  const auto metadata = api::edit<api::metav1::PartialObjectMetadata>(node).metadata();
  metadata.set_name(options.node_name);
  metadata.labels().set("kubernetes.io/hostname", options.node_name);
  for (std::string_view label : options.node_labels) {
    const std::string key(next_token(label, '='));
    metadata.labels().set(key, std::string(label));
  }
  api::FieldErrors errors;
  api::validate_metadata(*api::find_kind("", "v1", "Node"), node, nullptr, errors);
  if (errors.empty()) return {};
  const Cause& cause = errors.causes().front();
  const char* flag = cause.field == "metadata.name" ? "--node-name" : "--node-name or --node-label";
  return bad_request(flag + (": " + cause.message));
}

}  // namespace skiff::daemon
