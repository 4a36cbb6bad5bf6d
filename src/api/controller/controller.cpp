#include "skiff/api/controller/controller.hpp"

namespace skiff::controllers {

using api::ObjectPtr;
using api::Value;
using client::Informer;
using client::Outcome;
using client::Ref;

Task<Result<ObjectPtr>> LoopController::create(Ref ref, Value object) const {
  return context_.client->create(std::move(ref), std::move(object));
}

Task<Result<ObjectPtr>> LoopController::update(Ref ref, Value object) const {
  return context_.client->update(std::move(ref), std::move(object));
}

Task<Result<void>> LoopController::store_status(Informer& cache, ObjectPtr object, Value status,
                                                Outcome* outcome) const {
  return client::detail::store_status(*context_.client, cache, std::move(object), std::move(status),
                                      outcome);
}

}  // namespace skiff::controllers
