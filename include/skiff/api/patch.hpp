// Applies JSON Patch (RFC 6902), JSON Merge Patch (RFC 7396) and strategic merge patch, and
// computes patches for clients. Pure functions on documents.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::api {

struct Type;  // schema.hpp

enum class PatchType : std::uint8_t { json, merge, strategic, apply };

// Every function leaves `doc` as it was when it fails. Code::invalid (422) when an operation cannot
// be carried out, bad_request when the patch is malformed.

// At most 10,000 operations (too_large beyond), and "copy" may add 3 MB, as upstream.
Result<void> json_patch(Value& doc, const Value& operations);

void merge_patch(Value& doc, const Value& patch);

// Lists merge by Field::merge_key where Field::merge says so. Directives: $patch (replace, merge,
// delete), $retainKeys, $setElementOrder/x, $deleteFromPrimitiveList/x. Source: Kubernetes'
// strategic merge patch and its design "preserve order in strategic merge patch".
Result<void> strategic_merge_patch(const Type& type, Value& doc, const Value& patch);

// Like decode() in codec.hpp, for the result of a strategic merge patch. Upstream converts such a
// document instead of parsing it, so type errors read differently (`cannot restore map from
// string`).
Result<void> decode_patched(const Type& type, Value& doc, std::vector<std::string>* unknown);

// A document as Go's %v prints it, which is how messages show strategic merge patches:
// `map[metadata:map[labels:x]]`.
std::string go_text(const Value& v);

// Returns the patch that `kubectl apply` sends: deletions from `original` (last applied) to
// `modified`, additions and changes from `current` (live) to `modified`. Fields that others own
// stay untouched.
Result<Value> create_three_way_strategic_patch(const Type& type, const Value& original,
                                               const Value& modified, const Value& current);

// JSON Merge Patch equivalents of the above, for kinds without a schema.
Value create_merge_patch(const Value& original, const Value& modified);
Value create_three_way_merge_patch(const Value& original, const Value& modified,
                                   const Value& current);

}  // namespace skiff::api
