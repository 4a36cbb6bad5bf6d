// Builds and sends the writes of Client::batch().
#pragma once

#include <vector>

#include "controller.hpp"

namespace skiff::controllers {

inline constexpr std::ptrdiff_t kWritesPerBatch = 50;

// In these functions, `collection` has no namespace.
template <class T>
Write create_write(const Ref& collection, Document<T> object) {
  Write write;
  write.ref = collection.in(object->ns());
  write.object = std::move(object).release();
  return write;
}
template <class T>
Write update_write(const Ref& collection, Document<T> object) {
  Write write;
  write.type = Write::Type::update;
  write.ref = collection.at(object->key());
  write.object = std::move(object).release();
  return write;
}
// Does not delete another object that has taken the name.
Write delete_write(const Ref& collection, api::ObjectView object);

// Like Client::batch(), in parts, because the writes of a batch all call their webhooks at once.
Task<std::vector<Result<ObjectPtr>>> write_in_batches(client::Client* client,
                                                      std::vector<Write> writes);
// The same, for writes to objects that may be gone. Returns the first other error.
Task<Result<void>> write_all(client::Client* client, std::vector<Write> writes);

}  // namespace skiff::controllers
