// Schema-driven decoding, defaulting and validation of incoming documents.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// A list of validation errors. Each becomes a cause of a 422 Status, in upstream's wording: field
// `spec.replicas`, message `Invalid value: -1: must be greater than or equal to 0`.
class FieldErrors {
 public:
  static constexpr std::size_t kMaxEntries = 256;

  void required(std::string field, std::string detail = "");
  void invalid(std::string field, const Value& value, std::string detail);
  void not_supported(std::string field, const Value& value, std::vector<std::string> allowed);
  void duplicate(std::string field, const Value& value);
  void forbidden(std::string field, std::string detail);
  void too_long(std::string field, std::size_t max);
  void too_many(std::string field, std::size_t actual, std::size_t max);
  void not_found(std::string field, const Value& value);
  void type_invalid(std::string field, const Value& value, std::string detail);
  // Adds an error with a custom message. `reason` is a CauseType. Duplicates (same field and
  // message) are dropped.
  void add(std::string_view reason, std::string field, std::string message);
  // Adds a warning for the client. Warnings do not reject the request.
  void warn(std::string message) {
    if (warnings_.size() < kMaxEntries) warnings_.push_back(std::move(message));
  }
  std::span<const std::string> warnings() const noexcept SKIFF_LIFETIMEBOUND { return warnings_; }
  // Whether further errors are dropped, in which case causes() may be incomplete.
  bool full() const noexcept { return causes_.size() >= kMaxEntries || bytes_ >= kMaxBytes; }
  bool empty() const noexcept { return causes_.empty(); }
  std::span<const Cause> causes() const noexcept SKIFF_LIFETIMEBOUND { return causes_; }
  // Returns Code::invalid with details: `Deployment.apps "web" is invalid: spec.replicas: Invalid
  // value: ...`, with multiple errors as `[a, b]`. The list must not be empty.
  Error to_error(std::string_view group, std::string_view kind, std::string_view name) const;

 private:
  static constexpr std::size_t kMaxBytes = 1U << 20U;
  std::size_t bytes_ = 0;  // of all errors reported, including repeated ones
  std::vector<std::string> warnings_;
  std::vector<Cause> causes_;
};

// Checks the shape of `doc` against `type` as Go's decoder would: wrong types are an error
// (bad_request, worded as upstream: `json: cannot unmarshal string into Go struct field
// DeploymentSpec.spec.replicas of type int32`); names match exactly; unknown fields are removed and
// reported (`unknown field "spec.foo"`) in `unknown`; explicit nulls are dropped; times, quantities
// and int-or-strings are checked and canonicalised. The result is in the form Go would encode:
// members in the schema's order, map keys sorted, empty optional members omitted, non-pointer
// structs always present (`"resources":{}`). `unknown` may be null; it receives at most 100
// entries. `doc` is unspecified after an error.
Result<void> decode(const Type& type, Value& doc, std::vector<std::string>* unknown);

// Applies upstream's versioned defaults for this kind: schema defaults, then hand-written ones that
// depend on other fields. `doc` must be decoded. Idempotent. Defaults that depend on cluster state
// (addresses, IP families) are set by the registry.
void apply_defaults(const Resource& resource, Value& doc);

// Validates metadata, then required fields, enums, formats and ranges, then the kind's cross-field
// rules. `doc` must be decoded, defaulted and named. `old` is null on create; on update,
// immutability is checked too. `subresource` is "", "status" (only the status is checked) or, for
// pods, "ephemeralcontainers" or "resize". With "", the status is skipped if the kind has a status
// subresource.
void validate(const Resource& resource, const Value& doc, const Value* old,
              std::string_view subresource, FieldErrors& errors);

// Validates only the metadata (names, labels, annotations, owner references, finalizers).
void validate_metadata(const Resource& resource, const Value& doc, const Value* old,
                       FieldErrors& errors);

}  // namespace skiff::api
