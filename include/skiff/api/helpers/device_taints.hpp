// DeviceTaintRules (KEP-5055). Pure functions.
#pragma once

#include <string_view>

#include "skiff/api/views/resource.hpp"

namespace skiff::api {

// Whether the rule can taint devices of this pool. A rule without a selector taints none.
inline bool selects_pool(resourcev1::DeviceTaintRule rule, std::string_view driver,
                         std::string_view pool) {
  const auto selector = rule.spec().device_selector();
  return selector.is_set() && (!selector.has_driver() || selector.driver() == driver) &&
         (!selector.has_pool() || selector.pool() == pool);
}

inline bool selects_device(resourcev1::DeviceTaintRule rule, std::string_view driver,
                           std::string_view pool, std::string_view device) {
  const auto selector = rule.spec().device_selector();
  return selects_pool(rule, driver, pool) &&
         (!selector.has_device() || selector.device() == device);
}

}  // namespace skiff::api
