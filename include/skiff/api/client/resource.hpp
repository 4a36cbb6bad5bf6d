// Typed access to one resource: `Resource<corev1::Pod> pods(client); co_await pods.get(key);`.
// Errors are those of Client. Everything here runs on the caller's strand.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/api/editor.hpp"

namespace skiff::client {

using api::Document;
using api::Ptr;

// The collection of a built-in kind, in all namespaces.
template <class T>
Ref ref_of() {
  constexpr api::ResourceName name = T::kResource;
  return {std::string(name.group), std::string(name.version), std::string(name.resource)};
}

// The functions on which the templates below are built, so that each kind adds little code.
namespace detail {
Task<Result<ObjectPtr>> update_status(Client& client, Ref collection, const Value& object,
                                      Value status);
// Returns `object` itself if it needs no change.
Task<Result<ObjectPtr>> set_finalizer(Client& client, Ref collection, ObjectPtr object,
                                      std::string finalizer, bool present);

template <class T>
Task<Result<Ptr<T>>> typed(Task<Result<ObjectPtr>> request) {
  SKIFF_CO_TRY(ObjectPtr object, co_await std::move(request));
  co_return Ptr<T>(std::move(object));
}
}  // namespace detail

template <class T>
struct TypedList {
  std::vector<Ptr<T>> items;
  std::string resource_version;
  std::string continue_token;
};

// The type of `status` of the kind `T`.
template <class T>
using StatusOf = decltype(std::declval<T>().status());

// Cheap to copy. The client must outlive the tasks that the methods return; the Resource need not.
// Updates carry the object's resourceVersion, and fail with Code::conflict if it is outdated.
template <class T>
class Resource {
 public:
  // Pass `collection` for a kind that is not built in.
  explicit Resource(Client& client, Ref collection = ref_of<T>())
      : client_(&client), collection_(std::move(collection)) {}

  Client& client() const noexcept { return *client_; }
  const Ref& ref() const noexcept { return collection_; }

  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> get(const api::NamespacedName& key) const {
    return detail::typed<T>(client_->get(collection_.at(key)));
  }
  // An empty `ns` means all namespaces.
  SKIFF_COPIES_ARGUMENTS Task<Result<TypedList<T>>> list(
      const std::string& ns, const ListOptions& options = ListOptions()) const {
    return typed_list(client_->list(collection_.in(ns), options));
  }

  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> create(Document<T> object) const {
    Ref in = collection_.in(object->ns());
    return detail::typed<T>(client_->create(std::move(in), std::move(object).release()));
  }
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> update(Document<T> object,
                                                     std::string_view subresource = "") const {
    Ref at = collection_.at(object->key()).sub(std::string(subresource));
    return detail::typed<T>(client_->update(std::move(at), std::move(object).release()));
  }
  // Updates a copy of `object` to which `change(api::Editor<T>)` was applied, during this call.
  template <class Change>
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> edit(const Ptr<T>& object,
                                                   const Change& change) const {
    Document<T> next(*object);
    change(next.edit());
    return update(std::move(next));
  }
  template <class Status>
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> update_status(const Ptr<T>& object,
                                                            Document<Status> status) const {
    static_assert(std::same_as<Status, StatusOf<T>>);
    return detail::typed<T>(
        detail::update_status(*client_, collection_, object->json(), std::move(status).release()));
  }
  // Sends the fields that are set in `fields` as a merge or strategic merge patch.
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> patch(const api::NamespacedName& key,
                                                    api::PatchType type, Document<T> fields,
                                                    std::string_view subresource = "") const {
    return detail::typed<T>(client_->patch(collection_.at(key).sub(std::string(subresource)), type,
                                           std::move(fields).release()));
  }

  // Both return `object` without a request if it needs no change.
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> add_finalizer(const Ptr<T>& object,
                                                            std::string_view finalizer) const {
    return detail::typed<T>(detail::set_finalizer(*client_, collection_, object.object(),
                                                  std::string(finalizer), true));
  }
  SKIFF_COPIES_ARGUMENTS Task<Result<Ptr<T>>> remove_finalizer(const Ptr<T>& object,
                                                               std::string_view finalizer) const {
    return detail::typed<T>(detail::set_finalizer(*client_, collection_, object.object(),
                                                  std::string(finalizer), false));
  }

  // Deletes `object`, but not another object that has taken its name. The result is that of
  // Client::remove().
  SKIFF_COPIES_ARGUMENTS Task<Result<ObjectPtr>> remove(
      const Ptr<T>& object, const DeleteOptions& options = DeleteOptions()) const {
    DeleteOptions with_uid = options;
    with_uid.uid = object->uid();
    return client_->remove(collection_.at(object->key()), std::move(with_uid));
  }

 private:
  static Task<Result<TypedList<T>>> typed_list(Task<Result<List>> request) {
    SKIFF_CO_TRY(List list, co_await std::move(request));
    TypedList<T> out;
    for (ObjectPtr& item : list.items) out.items.emplace_back(std::move(item));
    out.resource_version = std::move(list.resource_version);
    out.continue_token = std::move(list.continue_token);
    co_return out;
  }

  Client* client_;
  Ref collection_;
};

}  // namespace skiff::client
