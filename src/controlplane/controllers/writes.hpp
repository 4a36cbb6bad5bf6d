// Builds and sends the writes of Client::batch().
#pragma once

#include <functional>
#include <vector>

#include "controller.hpp"

namespace skiff::controllers {

inline constexpr std::ptrdiff_t kWritesPerBatch = 50;
// A batch ends once its objects exceed this. Every worker of every controller may have one.
inline constexpr std::size_t kMaxBatchBytes = 1U << 20U;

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

// Creates objects in batches of 1, 2, 4 and so on (upstream: slowStartBatch). Each is built when
// its batch is sent, so a quota or policy that refuses them all costs one object for each retry.
class SlowStart {
 public:
  enum class Next : std::uint8_t { proceed, stop };
  using Build = std::function<Write(std::size_t i)>;
  using Report = std::function<Next(std::size_t i, const Result<ObjectPtr>& created)>;

  explicit SlowStart(client::Client* client) : client_(client) {}

  // Reports every result of a batch, but sends no other after Next::stop. A later call continues
  // with the batch size that this one has reached.
  Task<Next> create(std::size_t count, Build build, Report report);
  std::size_t batch_size() const { return batch_size_; }

 private:
  client::Client* client_;
  std::size_t batch_size_ = 1;
};

}  // namespace skiff::controllers
