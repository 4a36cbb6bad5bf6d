// Creates and deletes a workload's pods in batches and records Events on it (upstream: PodControl).
#pragma once

#include <vector>

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

inline constexpr std::ptrdiff_t kWritesPerBatch = 50;

// The writes of a batch. `collection` has no namespace.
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

// Like Client::batch(), in parts, because a batch occupies the event loop for its whole length.
Task<std::vector<Result<ObjectPtr>>> write_in_batches(client::Client* client,
                                                      std::vector<Write> writes);

// `owner` must stay valid until the task that a method returns has finished.
class PodControl {
 public:
  explicit PodControl(Context context)
      : context_(context), pods_(&context.informers->get(resources::kPods)) {}

  // Returns the first error, ignoring those caused by a terminating namespace.
  Task<Result<void>> create(api::ObjectView owner, std::vector<Document<corev1::Pod>> pods,
                            Outcome* outcome) const;
  // Pods that are gone already count as deleted.
  Task<Result<void>> remove(api::ObjectView owner, std::vector<PodPtr> pods,
                            Outcome* outcome) const;

 private:
  Context context_;
  Informer* pods_;
};

}  // namespace skiff::controllers
