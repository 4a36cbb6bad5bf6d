// API errors in upstream's wording. `resource` in a message is plural.group.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/codec.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::registry::errors {

std::string qualified(const api::Resource& resource);

Error not_found(const api::Resource& resource, std::string_view name);
Error already_exists(const api::Resource& resource, std::string_view name);
Error conflict(const api::Resource& resource, std::string_view name, std::string_view reason);
// For the conflicts in which upstream names a kind or a subresource instead of the resource.
Error conflict(std::string_view group, std::string_view kind, std::string_view name,
               std::string_view reason);
Error modified(const api::Resource& resource, std::string_view name);
Error forbidden(const api::Resource& resource, std::string_view name, std::string_view reason);
Error method_not_allowed(const api::Resource& resource, std::string_view verb);
Error invalid(const api::Resource& resource, std::string_view name, const api::FieldErrors& causes);
// A 422 with one cause.
Error invalid_field(const api::Resource& resource, std::string_view name, std::string_view field,
                    const api::Value& value, std::string_view reason);
Error expired(std::string_view reason);
Error future_revision(std::int64_t requested, std::int64_t newest);
Error internal(std::string_view reason);

}  // namespace skiff::registry::errors
