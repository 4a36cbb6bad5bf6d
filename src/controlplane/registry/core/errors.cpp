#include "core/errors.hpp"

#include <fmt/format.h>

namespace skiff::registry::errors {
namespace {

std::shared_ptr<const ErrorDetails> details(const api::Resource& resource, std::string_view name) {
  auto d = std::make_shared<ErrorDetails>();
  d->group = std::string(resource.group);
  d->kind = std::string(resource.plural);
  d->name = std::string(name);
  return d;
}

std::string named(const api::Resource& resource, std::string_view name) {
  return fmt::format("{} \"{}\"", qualified(resource), name);
}

}  // namespace

std::string qualified(const api::Resource& resource) {
  if (resource.group.empty()) return std::string(resource.plural);
  return fmt::format("{}.{}", resource.plural, resource.group);
}

Error not_found(const api::Resource& resource, std::string_view name) {
  return {Code::not_found, named(resource, name) + " not found", details(resource, name)};
}

Error already_exists(const api::Resource& resource, std::string_view name) {
  return {Code::already_exists, named(resource, name) + " already exists", details(resource, name)};
}

Error conflict(std::string_view group, std::string_view kind, std::string_view name,
               std::string_view reason) {
  auto d = std::make_shared<ErrorDetails>();
  d->group = group;
  d->kind = kind;
  d->name = name;
  std::string message = fmt::format("Operation cannot be fulfilled on {}{}{} \"{}\": {}", kind,
                                    group.empty() ? "" : ".", group, name, reason);
  return {Code::conflict, std::move(message), std::move(d)};
}

Error conflict(const api::Resource& resource, std::string_view name, std::string_view reason) {
  return conflict(resource.group, resource.plural, name, reason);
}

Error modified(const api::Resource& resource, std::string_view name) {
  return conflict(resource, name,
                  "the object has been modified; please apply your changes to the latest version "
                  "and try again");
}

Error forbidden(const api::Resource& resource, std::string_view name, std::string_view reason) {
  const std::string what = name.empty() ? qualified(resource) : named(resource, name);
  return {Code::forbidden, fmt::format("{} is forbidden: {}", what, reason),
          details(resource, name)};
}

Error method_not_allowed(const api::Resource& resource, std::string_view verb) {
  std::string message(verb);
  message += " is not supported on resources of kind \"" + qualified(resource) + "\"";
  return {Code::method_not_allowed, std::move(message), details(resource, "")};
}

Error invalid(const api::Resource& resource, std::string_view name,
              const api::FieldErrors& causes) {
  return causes.to_error(resource.group, resource.kind, name);
}

Error invalid_field(const api::Resource& resource, std::string_view name, std::string_view field,
                    const api::Value& value, std::string_view reason) {
  api::FieldErrors causes;
  causes.invalid(std::string(field), value, std::string(reason));
  return invalid(resource, name, causes);
}

Error expired(std::string_view reason) { return {Code::expired, std::string(reason)}; }

Error future_revision(std::int64_t requested, std::int64_t newest) {
  auto d = std::make_shared<ErrorDetails>();
  d->retry_after_seconds = 1;
  d->causes.push_back({"ResourceVersionTooLarge", "Too large resource version", ""});
  return {Code::timeout,
          fmt::format("Too large resource version: {}, current: {}", requested, newest),
          std::move(d)};
}

Error internal(std::string_view reason) {
  auto d = std::make_shared<ErrorDetails>();
  d->causes.push_back({"", std::string(reason), ""});
  return {Code::internal, "Internal error occurred: " + std::string(reason), std::move(d)};
}

}  // namespace skiff::registry::errors
