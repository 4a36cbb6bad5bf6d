#include "skiff/storage/store/cluster_version.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::store {

Result<ClusterVersion> read_cluster_version(const Store& store) {
  const Result<ItemPtr> item = store.get(kClusterVersionKey);
  if (!item && item.error().code == Code::not_found) return kFirstClusterVersion;
  if (!item) return item.error();
  const auto version = parse_integer<ClusterVersion>((*item)->value);
  if (version && *version >= kFirstClusterVersion) return *version;
  return Error{Code::internal, "the stored cluster version is corrupt"};
}

}  // namespace skiff::store
