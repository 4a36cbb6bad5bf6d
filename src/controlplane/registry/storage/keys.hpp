// Storage keys: /<group>/<resource>/<namespace>/<name>, with "core" for the empty group and no
// namespace for cluster-scoped kinds. The group is the one a kind is stored under, so Events and
// HorizontalPodAutoscalers exist once however they are served.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/schema.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry::keys {

std::string collection(const api::Resource& resource);  // "/apps/deployments/"
std::string of(const api::Resource& resource, std::string_view ns, std::string_view name);
std::string of(std::string_view group, std::string_view plural, std::string_view ns,
               std::string_view name);
// The keys of a resource in `ns`, or in all namespaces if that is empty.
store::Range range(const api::Resource& resource, std::string_view ns);

// The part after the collection prefix: "default/web" or "node-1".
std::string_view tail(std::string_view key);
std::string_view name_of(std::string_view key);
std::string_view namespace_of(std::string_view key);

// The version in which a write is planned. For a built-in kind that is the stored one, which may
// differ from `served` in group and version. For a custom resource it is `served`.
const api::Resource& hub(const api::Resource& served);
// Whether hub() differs from `served`.
bool converts(const api::Resource& served);

}  // namespace skiff::registry::keys
