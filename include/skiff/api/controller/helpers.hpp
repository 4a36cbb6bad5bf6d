// Pure functions that the built-in controllers share with those of features.
#pragma once

#include <string>

#include "skiff/api/editor.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::controllers {

// An owner reference with controller and blockOwnerDeletion set.
api::Value controller_reference(const api::Object& owner);
api::Document<api::metav1::OwnerReference> controller_reference(api::ObjectView owner);

// For hashes and keys: sorts members and omits null ones. Unlike JSON, it has trailing commas.
void append_canonical_json(std::string& out, const api::Value& value);

// Returns the batching delay for an object whose reconcile visits `parts` others, such as its pods.
// It is about ten times the reconcile's cost, so that the strand is never saturated.
inline Duration batch_period(std::size_t parts) {
  constexpr std::size_t kFew = 200;
  return parts < kFew ? Duration{}
                      : std::chrono::microseconds(40) * static_cast<std::int64_t>(parts);
}

// "IPv4" or "IPv6" for an address.
std::string family_of(std::string_view ip);

// The keys of `names` in the namespace `ns`.
std::vector<api::NamespacedName> keys_of(const std::string& ns, std::vector<std::string> names);

}  // namespace skiff::controllers
