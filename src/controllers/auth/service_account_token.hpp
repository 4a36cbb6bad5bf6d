// Secrets of type kubernetes.io/service-account-token get a token for the account that they name,
// for those who need one that lasts ("Manually create an API token for a ServiceAccount").
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_service_account_token(Context context, const Options& options);

}  // namespace skiff::controllers
