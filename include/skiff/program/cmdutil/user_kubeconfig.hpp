// The user's kubeconfig. Under sudo, the user is the one who invoked it. All functions block.
#pragma once

#include <string>

#include "skiff/api/client/kubeconfig.hpp"

namespace skiff::cmdutil {

// The files that kubectl reads with --kubeconfig=`named` ("": without that flag), and their merged
// contents.
client::KubeconfigFiles user_kubeconfig_files(const std::string& named = "");
Result<api::Value> user_kubeconfig(const std::string& named = "");

}  // namespace skiff::cmdutil
