// GET /skiff/v1/history?group=&version=&resource=&namespace=&name=&limit=&after=&until=&objects=
// returns the retained changes of objects. It needs the verb get or list on their subresource
// "history" (docs/decisions/0054-access-to-history.md).
#pragma once

#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::history {

// `registry` must outlive the route.
apiserver::Route history_route(registry::Registry& registry);

}  // namespace skiff::history
