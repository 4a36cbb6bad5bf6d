// The part of Resource and CachedResource that does not depend on the kind.
#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/meta.hpp"

namespace skiff::client::detail {

Task<Result<ObjectPtr>> update_status(Client& client, Ref collection, const Value& object,
                                      Value status) {
  Value next = object;
  api::edit<api::commonv1::Object>(next).set_status(
      api::Document<api::commonv1::Status>(std::move(status)));
  return client.update(collection.at(api::ObjectView(object).key()).sub("status"), std::move(next));
}

Task<Result<ObjectPtr>> set_finalizer(Client& client, Ref collection, ObjectPtr object,
                                      std::string finalizer, bool present) {
  if (api::ObjectView(object->root()).has_finalizer(finalizer) == present) co_return object;
  Value next = object->root();
  const auto finalizers =
      api::edit<api::metav1::PartialObjectMetadata>(next).metadata().finalizers();
  if (present) {
    finalizers.add(finalizer);
  } else {
    finalizers.erase_if([&](std::string_view name) { return name == finalizer; });
  }
  co_return co_await client.update(collection.at(object->key()), std::move(next));
}

Task<Result<ObjectPtr>> record_write(Task<Result<ObjectPtr>> request, const Informer& cache,
                                     Outcome* outcome) {
  Result<ObjectPtr> written = co_await std::move(request);
  if (written) outcome->wrote(cache, **written);
  co_return written;
}

Task<Result<void>> store_status(Client& client, const Informer& cache, ObjectPtr object,
                                Value status, Outcome* outcome) {
  if (status == api::commonv1::Object(object->root()).status().json()) co_return Result<void>();
  const Result<ObjectPtr> written =
      co_await update_status(client, cache.ref(), object->root(), std::move(status));
  if (written) outcome->wrote(cache, **written);
  if (!written && written.error().code != Code::not_found) co_return written.error();
  co_return Result<void>();
}

Task<Result<void>> store_finalizer(Client& client, const Informer& cache, ObjectPtr object,
                                   std::string finalizer, bool present, Outcome* outcome) {
  const Result<ObjectPtr> written =
      co_await set_finalizer(client, cache.ref(), object, std::move(finalizer), present);
  if (!written) {
    if (present || written.error().code != Code::not_found) co_return written.error();
  } else if (*written != object) {
    outcome->wrote(cache, **written);
  }
  co_return Result<void>();
}

Task<Result<void>> remove(Client& client, const Informer& cache, ObjectPtr object,
                          DeleteOptions options, Outcome* outcome) {
  if (options.propagation_policy.empty()) options.propagation_policy = "Background";
  options.uid = object->uid();
  const Result<ObjectPtr> removed =
      co_await client.remove(cache.ref().at(object->key()), std::move(options));
  if (removed) outcome->removed(cache, *object);
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  co_return Result<void>();
}

}  // namespace skiff::client::detail
