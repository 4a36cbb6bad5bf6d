// Validation error lists (upstream: field.ErrorList).
#include "codec/go_text.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/version.hpp"

namespace skiff::api {
namespace {

// These quote a value that is no string or number as Go's %#v does. That needs its Go type, which
// is known only for null and for the items of a custom resource's list, which can be duplicates.
constexpr Releases kQuotesGoSyntax = Releases::until(33);
constexpr Releases kSaysAtMost = Releases::until(31);

// `Invalid value: "x": detail`, the way upstream prints a value: strings quoted, the rest as JSON.
std::string format_message(std::string_view error_type, const Value* value,
                           std::string_view detail) {
  std::string out(error_type);
  if (value && value->is_null() && kQuotesGoSyntax.in_effect())
    out += R"(: "null")";
  else if (value)
    append_json(out += ": ", *value);
  if (!detail.empty()) {
    out += ": ";
    out += detail;
  }
  return out;
}

}  // namespace

void FieldErrors::add(std::string_view reason, std::string field, std::string message) {
  if (full()) return;
  bytes_ += field.size() + message.size();
  for (const Cause& c : causes_)
    if (c.field == field && c.message == message) return;
  causes_.push_back(Cause{std::string(reason), std::move(message), std::move(field)});
}

void FieldErrors::required(std::string field, std::string detail) {
  add("FieldValueRequired", std::move(field), format_message("Required value", nullptr, detail));
}

void FieldErrors::invalid(std::string field, const Value& value, std::string detail) {
  if (full()) return;
  add("FieldValueInvalid", std::move(field), format_message("Invalid value", &value, detail));
}

void FieldErrors::not_supported(std::string field, const Value& value,
                                std::vector<std::string> allowed) {
  if (full()) return;
  std::string detail;
  for (const std::string& a : allowed) {
    detail += detail.empty() ? "supported values: " : ", ";
    append_json(detail, Value(a));
  }
  add("FieldValueNotSupported", std::move(field),
      format_message("Unsupported value", &value, detail));
}

void FieldErrors::duplicate(std::string field, const Value& value) {
  if (full()) return;
  const bool in_go = kQuotesGoSyntax.in_effect() && (value.is_object() || value.is_array());
  add("FieldValueDuplicate", std::move(field),
      in_go ? format_message("Duplicate value", nullptr, go_text(value, true))
            : format_message("Duplicate value", &value, ""));
}

void FieldErrors::forbidden(std::string field, std::string detail) {
  add("FieldValueForbidden", std::move(field), format_message("Forbidden", nullptr, detail));
}

void FieldErrors::too_long(std::string field, std::size_t max) {
  const char* wording = kSaysAtMost.in_effect() ? "must have at most" : "may not be more than";
  add("FieldValueTooLong", std::move(field),
      format_message("Too long", nullptr, fmt::format("{} {} bytes", wording, max)));
}

void FieldErrors::too_many(std::string field, std::size_t actual, std::size_t max) {
  Value count(actual);
  add("FieldValueTooMany", std::move(field),
      format_message("Too many", &count, fmt::format("must have at most {} items", max)));
}

void FieldErrors::not_found(std::string field, const Value& value) {
  if (full()) return;
  add("FieldValueNotFound", std::move(field), format_message("Not found", &value, ""));
}

void FieldErrors::type_invalid(std::string field, const Value& value, std::string detail) {
  if (full()) return;
  add("FieldValueTypeInvalid", std::move(field), format_message("Invalid value", &value, detail));
}

Error FieldErrors::to_error(std::string_view group, std::string_view kind,
                            std::string_view name) const {
  std::string message(kind);
  if (!group.empty()) message.append(".").append(group);
  message += ' ';
  append_json(message, Value(name));
  message += " is invalid: ";
  if (causes_.size() != 1) message += '[';
  for (const Cause& c : causes_) {
    if (&c != &causes_.front()) message += ", ";
    message += c.field + ": " + c.message;
  }
  if (causes_.size() != 1) message += ']';
  if (full()) message += " (further errors are omitted)";
  auto details = std::make_shared<ErrorDetails>();
  details->group = group;
  details->kind = kind;
  details->name = name;
  details->causes = causes_;
  return Error{Code::invalid, std::move(message), std::move(details)};
}

}  // namespace skiff::api
