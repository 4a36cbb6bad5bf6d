// What a reconciler needs of one resource: reads from the informer's cache, and writes that are
// recorded in the reconcile's Outcome, so that the next reconcile of the key sees them.
//
//   const Ptr<networkingv1::ServiceCIDR> cidr = cidrs_.get(key);
//   SKIFF_CO_CHECK(co_await cidrs_.add_finalizer(cidr, kFinalizer, &outcome));
#pragma once

#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/client/typed_informer.hpp"

namespace skiff::client {

namespace detail {
// Awaits a create or update and records its result.
Task<Result<ObjectPtr>> record_write(Task<Result<ObjectPtr>> request, const Informer& cache,
                                     Outcome* outcome);
Task<Result<void>> store_status(Client& client, const Informer& cache, ObjectPtr object,
                                Value status, Outcome* outcome);
Task<Result<void>> store_finalizer(Client& client, const Informer& cache, ObjectPtr object,
                                   std::string finalizer, bool present, Outcome* outcome);
Task<Result<void>> remove(Client& client, const Informer& cache, ObjectPtr object,
                          DeleteOptions options, Outcome* outcome);
}  // namespace detail

// `outcome` must outlive the task that a method returns. For other requests use uncached().
template <class T>
class CachedResource : public TypedInformer<T> {
 public:
  CachedResource(Client& client, Informer& informer) noexcept
      : TypedInformer<T>(informer), client_(&client) {}
  // Uses the shared informer of a built-in kind.
  CachedResource(Client& client, InformerFactory& factory)
      : TypedInformer<T>(factory), client_(&client) {}

  Resource<T> uncached() const { return Resource<T>(*client_, ref()); }
  const Ref& ref() const noexcept { return this->untyped().ref(); }

  Task<Result<Ptr<T>>> create(Document<T> object, Outcome* outcome) const {
    Ref in = ref().in(object->ns());
    return record(client_->create(std::move(in), std::move(object).release()), outcome);
  }
  Task<Result<Ptr<T>>> update(Document<T> object, Outcome* outcome,
                              std::string_view subresource = "") const {
    Ref at = ref().at(object->key()).sub(std::string(subresource));
    return record(client_->update(std::move(at), std::move(object).release()), outcome);
  }
  // Updates a copy of `object` to which `change(api::Editor<T>)` was applied, during this call.
  template <class Change>
  Task<Result<Ptr<T>>> edit(const Ptr<T>& object, Outcome* outcome, const Change& change) const {
    Document<T> next(*object);
    change(next.edit());
    return update(std::move(next), outcome);
  }

  // Writes the status if it differs. Succeeds if the object is gone.
  template <class Status>
  Task<Result<void>> store_status(const Ptr<T>& object, Document<Status> status,
                                  Outcome* outcome) const {
    static_assert(std::same_as<Status, StatusOf<T>>);
    return detail::store_status(*client_, this->untyped(), object.object(),
                                std::move(status).release(), outcome);
  }

  // Neither makes a request if the object needs no change. Removal succeeds if the object is gone.
  Task<Result<void>> add_finalizer(const Ptr<T>& object, std::string_view finalizer,
                                   Outcome* outcome) const {
    return detail::store_finalizer(*client_, this->untyped(), object.object(),
                                   std::string(finalizer), true, outcome);
  }
  Task<Result<void>> remove_finalizer(const Ptr<T>& object, std::string_view finalizer,
                                      Outcome* outcome) const {
    return detail::store_finalizer(*client_, this->untyped(), object.object(),
                                   std::string(finalizer), false, outcome);
  }

  // Deletes `object`, but not another object that has taken its name. Propagation defaults to
  // Background. Succeeds if the object is gone.
  Task<Result<void>> remove(const Ptr<T>& object, Outcome* outcome,
                            const DeleteOptions& options = DeleteOptions()) const {
    return detail::remove(*client_, this->untyped(), object.object(), options, outcome);
  }

 private:
  Task<Result<Ptr<T>>> record(Task<Result<ObjectPtr>> request, Outcome* outcome) const {
    return detail::typed<T>(detail::record_write(std::move(request), this->untyped(), outcome));
  }

  Client* client_;
};

}  // namespace skiff::client
