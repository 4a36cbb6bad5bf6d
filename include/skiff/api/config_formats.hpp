// The formats of Kubernetes' configuration files. Each has all fields of upstream, also those that
// skiff does not use, and is lenient where upstream's decoder is.
#pragma once

#include "skiff/api/config_file.hpp"

namespace skiff::api {

ConfigFormat abac_policy_format();  // of one line
ConfigFormat admission_format();
// Of the file that the `path` of this plugin names.
ConfigFormat admission_plugin_format(std::string_view plugin);
ConfigFormat audit_policy_format();
ConfigFormat authentication_format();
ConfigFormat authorization_format();
ConfigFormat credential_provider_format();
ConfigFormat encryption_format();
ConfigFormat kubelet_format();
ConfigFormat scheduler_format();

}  // namespace skiff::api
