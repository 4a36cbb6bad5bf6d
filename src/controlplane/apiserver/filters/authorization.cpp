#include "filters/authorization.hpp"

namespace skiff::apiserver {

Result<void> authorize_request(Context& c, AccessChecks& checks) {
  if (!c.info.is_resource && is_public_path(c.info.path)) return {};
  return checks.require(*c.user, attributes_of(c), &c.reason);
}

}  // namespace skiff::apiserver
