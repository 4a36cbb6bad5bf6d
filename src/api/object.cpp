// Immutable, lazily parsed API objects.
#include "skiff/api/object.hpp"

#include "shared_parts.hpp"
#include "skiff/api/null_fields.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::api {
namespace {

// Only pods come in large numbers of near copies. For other kinds the lookups would cost more than
// they save.
Result<Value> parse_stored(std::string_view json) {
  constexpr std::size_t kMaxSharingBytes = 64 * 1024;
  constexpr std::string_view kPodPrefix = R"({"kind":"Pod","apiVersion":"v1",)";
  if (json.size() > kMaxSharingBytes || !json.starts_with(kPodPrefix)) {
    SKIFF_TRY(Value doc, parse_json(json, {.max_bytes = SIZE_MAX, .max_depth = SIZE_MAX}));
    drop_null_fields(doc);
    return doc;
  }
  thread_local SharedParts parts;
  return parse_json_shared(json, parts);
}

}  // namespace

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

ObjectPtr Object::make(Value root) {
  auto bytes = std::make_shared<const std::string>(to_json(root));
  const std::string_view json = *bytes;
  std::shared_ptr<Object> object(new Object(std::move(bytes), json));
  object->root_ = std::move(root);
  return object;
}

const Value& Object::root() const {
  if (!root_) {
    auto parsed = parse_stored(json_);
    if (!parsed || !parsed->is_object()) {
      // The bytes come from storage or the network, so this must not end the process.
      log::warn("api", "failed to decode an object: not a JSON object; treating it as empty", {});
      return root_.emplace(Value::object());
    }
    // managedFields is often half of an object and rarely needed. It remains available from json().
    if (Value* metadata = parsed->find("metadata")) metadata->erase("managedFields");
    root_ = std::move(*parsed);
  }
  return *root_;
}

const Value* controller_of(const Value& object) {
  for (const auto owner : metav1::PartialObjectMetadata(object).metadata().owner_references()) {
    if (owner.controller()) return &owner.json();
  }
  return nullptr;
}

}  // namespace skiff::api
