// Immutable, lazily indexed API objects.
#include "skiff/api/object.hpp"

#include "json_index.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::api {

Result<GroupVersion> GroupVersion::parse(std::string_view api_version) {
  const auto slash = api_version.find('/');
  if (slash == std::string_view::npos) return GroupVersion{"", std::string(api_version)};
  if (api_version.find('/', slash + 1) != std::string_view::npos) {
    return Error{Code::bad_request, "unexpected GroupVersion string: " + std::string(api_version)};
  }
  return GroupVersion{std::string(api_version.substr(0, slash)),
                      std::string(api_version.substr(slash + 1))};
}

ObjectPtr Object::wrap(std::shared_ptr<const void> owner, std::string_view json) {
  return ObjectPtr(new Object(std::move(owner), json));
}

ObjectPtr Object::make(const Value& root) {
  const auto json = std::make_shared<std::string>(to_json(root));
  json->shrink_to_fit();
  return wrap(json, *json);
}

Object::~Object() {
  if (const JsonIndex* index = index_.load(std::memory_order_acquire)) index->release();
}

// Concurrent readers may each build the index; the first to finish publishes it.
const JsonIndex& Object::index() const {
  const JsonIndex* present = index_.load(std::memory_order_acquire);
  if (present != nullptr) [[likely]]
    return *present;
  JsonIndex::Reference built = JsonIndex::create(owner_, json_);
  if (built == nullptr) {
    // The bytes come from storage or the network, so this must not end the process.
    log::warn("api", "failed to decode an object: not a JSON object; treating it as empty", {});
    built = JsonIndex::create(nullptr, "{}");
  }
  return index_.compare_exchange_strong(present, built.get()) ? *built.release() : *present;
}

const Value& Object::root() const { return *index().root; }
std::string_view Object::metadata_json() const { return index().metadata_json; }
std::string_view Object::managed_fields() const { return index().managed_fields; }
const Value& Object::managed_entries() const { return *index().managed_entries; }

const Value* controller_of(const Value& object) {
  for (const auto owner : metav1::PartialObjectMetadata(object).metadata().owner_references()) {
    if (owner.controller()) return &owner.json();
  }
  return nullptr;
}

}  // namespace skiff::api
