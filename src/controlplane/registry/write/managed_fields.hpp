// metadata.managedFields and server-side apply on the write path; the rules are in
// skiff/api/apply.hpp. The list is carried separately from the document, as JSON, and inserted
// during encoding.
#pragma once

#include "write/plan.hpp"

namespace skiff::registry {

// Removes metadata.managedFields from a document that is not decoded yet, and returns it or null.
Value take_managed_fields(Value& doc);

// Sets plan.managed_fields to the field ownership after plan.document, decoded and in its served
// form, has replaced plan.replaces. `given` is the client's list.
Result<void> track_fields(const Core& core, const Target& target, const WriteContext& context,
                          const Value& given, Plan& plan);

// Sets metadata.managedFields in `doc`, a decoded review or TokenRequest.
Result<void> track_unstored_fields(const Core& core, const Target& target,
                                   const WriteContext& context, Value& doc);

// Applies `config` to plan.replaces (null: there is no such object yet). Then plan.document is the
// outcome, neither decoded nor defaulted.
Result<void> apply_configuration(const Core& core, const Target& target,
                                 const WriteContext& context, const Value& config, Plan& plan);

// Like these two, if plan.document is the Scale of plan.replaces. plan.managed_fields is still
// that of the scaled object.
Result<void> track_scale(const Target& target, const WriteContext& context, Plan& plan);
Result<void> apply_to_scale(const Target& target, const WriteContext& context, const Value& config,
                            Plan& plan);

// The managedFields to commit with plan.document.
std::string_view managed_fields_after(const Plan& plan);

// Returns true if status updates of this resource cannot change metadata either.
bool status_preserves_metadata(const api::Resource& r);

}  // namespace skiff::registry
