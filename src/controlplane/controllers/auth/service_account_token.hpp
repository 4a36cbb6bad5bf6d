// The ServiceAccount token controller: fills Secrets of type kubernetes.io/service-account-token
// with a long-lived token ("Manually create an API token for a ServiceAccount").
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_service_account_token(Context context, const Options& options);

}  // namespace skiff::controllers
