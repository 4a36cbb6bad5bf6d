// Translates the flags that k3s records on each Node to skiff's. Pure functions.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"

namespace skiff::migrate {

// k3s' flags without the dashes, including those of its configuration files. A switch has the value
// "true", and k3s has replaced secrets with asterisks.
using K3sFlags = std::multimap<std::string, std::string>;

// Leaves out labels that the Node no longer has, which the kubelet would set again.
K3sFlags k3s_flags_of(api::corev1::Node node);
bool runs_k3s_server(api::corev1::Node node);
// Ends with a slash.
std::string data_dir_of(const K3sFlags& flags);

struct Settings {
  std::map<std::string, std::string> values;  // by skiff's flag name; lists are comma-separated
  std::vector<std::string> not_carried;       // k3s' flags that have no translation

  void append(const std::string& name, std::string_view element);
  std::vector<std::string> to_flags() const;  // "--NAME=VALUE"
};

Settings translate_flags(const K3sFlags& flags);

}  // namespace skiff::migrate
