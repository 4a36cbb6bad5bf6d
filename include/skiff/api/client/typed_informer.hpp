// An Informer whose objects have a known kind. This is how components watch a resource.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/client/resource.hpp"

namespace skiff::client {

// A reference to an Informer, which must outlive it. Informer documents the methods.
template <class T>
class TypedInformer {
 public:
  explicit TypedInformer(Informer& informer) noexcept : informer_(&informer) {}
  // The shared informer of a built-in kind.
  explicit TypedInformer(InformerFactory& factory, ListOptions options = {})
      : informer_(&factory.get(ref_of<T>(), std::move(options))) {}

  Informer& untyped() const noexcept { return *informer_; }

  // `keys(T)` returns a std::vector<std::string>.
  template <class Keys>
  void add_index(std::string name, Keys keys) const {
    informer_->add_index(std::move(name), [keys = std::move(keys)](const api::Object& object) {
      return keys(T(object.root()));
    });
  }
  // `handler(const Ptr<T>& previous, const Ptr<T>& current)`; either may be null.
  template <class Handler>
  void add_handler(Handler handler) const {
    informer_->add_handler([handler = std::move(handler)](const ObjectPtr& previous,
                                                          const ObjectPtr& current) mutable {
      handler(Ptr<T>(previous), Ptr<T>(current));
    });
  }

  bool synced() const noexcept { return informer_->synced(); }
  Task<void> wait_synced() const { return informer_->wait_synced(); }
  Task<Result<void>> wait_synced(Duration limit) const { return informer_->wait_synced(limit); }

  Ptr<T> get(const api::NamespacedName& key) const { return Ptr<T>(informer_->get(key)); }
  Ptr<T> get(std::string ns, std::string name) const {
    return get({std::move(ns), std::move(name)});
  }
  std::size_t size() const noexcept { return informer_->all().size(); }
  // A range of Ptr<T> in the order of their keys. A co_await invalidates its iterators.
  auto all() const { return Range{&informer_->all()}; }
  // A copy of all().
  std::vector<Ptr<T>> list() const {
    std::vector<Ptr<T>> out;
    out.reserve(size());
    for (const auto& entry : informer_->all()) out.emplace_back(entry.second);
    return out;
  }
  std::vector<Ptr<T>> in_namespace(std::string_view ns) const {
    return typed(informer_->in_namespace(ns));
  }
  std::vector<Ptr<T>> by_index(std::string_view name, std::string_view key) const {
    return typed(informer_->by_index(name, key));
  }
  std::size_t count_by_index(std::string_view name, std::string_view key) const {
    return informer_->count_by_index(name, key);
  }

 private:
  using Objects = std::map<api::NamespacedName, ObjectPtr>;
  struct Iterator {
    using value_type = Ptr<T>;
    using difference_type = std::ptrdiff_t;
    Ptr<T> operator*() const { return Ptr<T>(position->second); }
    Iterator& operator++() noexcept {
      ++position;
      return *this;
    }
    Iterator operator++(int) noexcept { return {position++}; }
    bool operator==(const Iterator&) const = default;
    Objects::const_iterator position;
  };
  struct Range {
    Iterator begin() const noexcept { return {objects->begin()}; }
    Iterator end() const noexcept { return {objects->end()}; }
    const Objects* objects;
  };

  static std::vector<Ptr<T>> typed(std::vector<ObjectPtr> objects) {
    std::vector<Ptr<T>> out;
    out.reserve(objects.size());
    for (ObjectPtr& object : objects) out.emplace_back(std::move(object));
    return out;
  }

  Informer* informer_;
};

}  // namespace skiff::client
