#include "common/status.hpp"

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

// The cause in which the registry returns the replacement for an expired continue token.
constexpr std::string_view kContinueCause = "Continue";

// The cause that holds the arguments of with_status(): the reason as its message, and the status as
// its field. It is the last one.
constexpr std::string_view kStatusCause = "Status";

std::pair<int, std::string_view> status_of(const Error& error) {
  if (error.details && !error.details->causes.empty()) {
    const Cause& last = error.details->causes.back();
    const auto status = parse_integer<int>(last.field);
    if (last.reason == kStatusCause && status) return {*status, last.message};
  }
  const bool unexplained = error.code == Code::internal && !error.details;  // see internal_error()
  return {http_status(error.code), unexplained ? "" : status_reason(error.code)};
}

api::Document<api::metav1::StatusDetails> details_of(const ErrorDetails& d) {
  using api::omit_empty;
  api::Document<api::metav1::StatusDetails> details;
  const auto out = details.edit().set_name(omit_empty(d.name)).set_group(omit_empty(d.group));
  out.set_kind(omit_empty(d.kind)).set_uid(omit_empty(d.uid));
  for (const Cause& c : d.causes) {
    if (c.reason == kContinueCause || c.reason == kStatusCause) continue;
    out.causes()
        .add()
        .set_reason(omit_empty(c.reason))
        .set_message(c.message)
        .set_field(omit_empty(c.field));
  }
  if (d.retry_after_seconds > 0) out.set_retry_after_seconds(d.retry_after_seconds);
  return details;
}

}  // namespace

Error with_status(Error error, int status, std::string_view reason) {
  ErrorDetails details = error.details ? *error.details : ErrorDetails();
  details.causes.push_back(
      {std::string(kStatusCause), std::string(reason), fmt::to_string(status)});
  error.code = code_of_reason(reason, code_of_status(status, Code::bad_request));
  error.details = std::make_shared<const ErrorDetails>(std::move(details));
  return error;
}

std::string status_json(const Error& error) {
  api::Value doc;
  const auto status = api::edit<api::metav1::Status>(doc).set_kind("Status").set_api_version("v1");
  const auto metadata = status.metadata();
  if (error.details) {
    for (const Cause& c : error.details->causes) {
      if (c.reason == kContinueCause) metadata.set_continue(c.message);
    }
  }
  const auto [code, reason] = status_of(error);
  status.set_status("Failure").set_message(error.message);
  if (!reason.empty()) status.set_reason(reason);
  if (error.details) {
    auto details = details_of(*error.details);
    // Hidden causes alone are no details.
    if (!details.json().empty() || error.details->causes.empty())
      status.set_details(std::move(details));
  }
  status.set_code(code);
  return api::to_json(doc);
}

http::Response status_response(const Error& error) {
  http::Response response = http::Response::make(status_of(error).first, "application/json",
                                                 {http::Buffer(status_json(error) + "\n")});
  if (error.details && error.details->retry_after_seconds > 0) {
    response.headers.add("Retry-After", fmt::to_string(error.details->retry_after_seconds));
  }
  if (error.code == Code::unauthorized) {
    response.headers.add("WWW-Authenticate", "Bearer realm=\"kubernetes\"");
  }
  return response;
}

Error request_timed_out() {
  return {Code::timeout, "Timeout: the server was unable to return a response in the time allotted",
          std::make_shared<ErrorDetails>()};
}

Error method_not_allowed() {
  return {Code::method_not_allowed,
          "the server does not allow this method on the requested resource",
          std::make_shared<ErrorDetails>()};
}

Error not_found_path() {
  return {Code::not_found, "the server could not find the requested resource",
          std::make_shared<ErrorDetails>(), kUnknownPath};
}

}  // namespace skiff::apiserver
