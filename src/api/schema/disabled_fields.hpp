// Finds and removes the parts of a document that belong to disabled features.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/version.hpp"

namespace skiff::api {

// One way in which a struct uses a disabled feature.
struct FeatureUse {
  std::string name;       // "Type.field"
  std::string_view gate;  // empty if the feature was removed, or the field does not exist
  // Both are given the struct.
  std::function<bool(const Value&)> is_used;
  std::function<void(Value&)> drop;
};

// Earlier releases refuse a restartPolicy other than a sidecar's.
inline constexpr Releases kDropsRestartPolicies = Releases::since(34);

class DisabledFields {
 public:
  struct Rules {
    std::function<bool(std::string_view gate)> is_enabled;
    // If set, says whether a field exists. Removed features then count as existing.
    std::function<bool(const Type&, const Field&)> exists = {};
    // If set, only what this release drops counts. Its validation refuses the other uses.
    std::optional<Release> dropping = {};
  };

  DisabledFields(std::span<const Type* const> types, const Rules& rules);

  // Removes the uses of disabled features from `doc`, except of those features that `old` (may be
  // null) has too. The result points into this object.
  std::vector<const FeatureUse*> drop(const Type& type, Value& doc, const Value* old) const;

 private:
  struct Part {
    std::vector<FeatureUse> uses;
    std::vector<const Field*> inner;  // the fields that can contain further uses
  };

  void add_uses(const Type& type, const Rules& rules);
  template <class Object, class Found>
  void visit(const Type& type, Object& object, const Found& found) const;

  std::map<const Type*, Part> parts_;
};

// The first of the field's gates that is disabled, or "".
std::string_view disabled_gate(const Field& field,
                               const std::function<bool(std::string_view)>& is_enabled);

}  // namespace skiff::api
