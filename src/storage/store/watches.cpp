#include "skiff/storage/store/watches.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::store {

// Keys are "/GROUP/PLURAL/NAME" or "/GROUP/PLURAL/NAMESPACE/NAME". Each mirrored resource has a
// version v1, under which the object can be found and deleted.
Activity Mirror::begin_load(std::string_view key) {
  next_token(key, '/');
  const std::string_view group = next_token(key, '/'), plural = next_token(key, '/');
  const bool has_namespace = key.find('/') != std::string_view::npos;
  const std::string_view ns = has_namespace ? next_token(key, '/') : std::string_view();
  loading_.clear();
  if (group != "core") loading_.append(group).append("/");
  loading_.append("v1/").append(plural);
  return {kLoadOperation, ns, key, loading_};
}

}  // namespace skiff::store
