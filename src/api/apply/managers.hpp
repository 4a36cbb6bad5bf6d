// Parses and encodes metadata.managedFields, which records the fields that each manager owns.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "apply/field_set.hpp"

namespace skiff::api {

struct Manager {
  std::string name;
  bool is_apply = false;    // Apply, else Update
  std::string api_version;  // in which `fields` are written
  std::string time;         // RFC 3339; may be ""
  std::string subresource;
  FieldSet fields;
  std::string_view unparsed_fields;  // as JSON, instead of `fields`; see read_managers()

  // Updates in two API versions count as two managers; applies do not.
  bool same_as(const Manager& other) const noexcept {
    return name == other.name && is_apply == other.is_apply && subresource == other.subresource &&
           (is_apply || api_version == other.api_version);
  }
};
using Managers = std::vector<Manager>;

// With `canonical`, the list came from write_managers(). Fails with bad_request if malformed.
Result<Managers> read_managers(const Value& managed_fields, bool canonical);
// The same from its compact JSON; "" is an empty list. Entries for which `needed` returns false may
// keep their unparsed_fields, which point into `json`.
Result<Managers> read_managers(std::string_view json,
                               const std::function<bool(const Manager&)>& needed = nullptr);
// Returns JSON, or "" if there are no managers. Sorted as upstream: appliers first, then by time of
// last write.
std::string write_managers(Managers managers);

Manager* find_manager(Managers& managers, const Manager& identity);

// Keeps at most ten Update managers, merging the oldest into one "ancient-changes" entry per
// version.
void cap_updaters(Managers& managers);

// `"kubectl" with subresource "status" using v1`
std::string format_manager(const Manager& manager);

}  // namespace skiff::api
