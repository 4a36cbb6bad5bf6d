// Reads that bypass the informer's cache, for decisions that a stale cache would make unsafe.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

template <class T>
Task<Result<Ptr<T>>> null_if_not_found(Task<Result<Ptr<T>>> request) {
  Result<Ptr<T>> object = co_await std::move(request);
  if (!object && object.error().code == Code::not_found) co_return Ptr<T>();
  co_return object;
}

// Reads an object from the API server. Returns null if it does not exist.
template <class T>
Task<Result<Ptr<T>>> get_live(const CachedResource<T>& resource, const NamespacedName& key) {
  return null_if_not_found<T>(resource.uncached().get(key));
}

}  // namespace skiff::controllers
