#include "common/status.hpp"

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/value.hpp"

namespace skiff::apiserver {
namespace {

// The cause in which the registry returns the replacement for an expired continue token.
constexpr std::string_view kContinueCause = "Continue";

api::Document<api::metav1::StatusDetails> details_of(const ErrorDetails& d) {
  using api::omit_empty;
  api::Document<api::metav1::StatusDetails> details;
  const auto out = details.edit().set_name(omit_empty(d.name)).set_group(omit_empty(d.group));
  out.set_kind(omit_empty(d.kind)).set_uid(omit_empty(d.uid));
  for (const Cause& c : d.causes) {
    if (c.reason == kContinueCause) continue;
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

std::string status_json(const Error& error) {
  api::Value doc;
  const auto status = api::edit<api::metav1::Status>(doc).set_kind("Status").set_api_version("v1");
  const auto metadata = status.metadata();
  if (error.details) {
    for (const Cause& c : error.details->causes) {
      if (c.reason == kContinueCause) metadata.set_continue(c.message);
    }
  }
  status.set_status("Failure").set_message(error.message).set_reason(status_reason(error.code));
  if (error.details) {
    auto details = details_of(*error.details);
    if (!details.json().empty()) status.set_details(std::move(details));
  }
  status.set_code(http_status(error.code));
  return api::to_json(doc);
}

http::Response status_response(const Error& error) {
  http::Response response = http::Response::make(http_status(error.code), "application/json",
                                                 {http::Buffer(status_json(error) + "\n")});
  if (error.details && error.details->retry_after_seconds > 0) {
    response.headers.add("Retry-After", fmt::to_string(error.details->retry_after_seconds));
  }
  if (error.code == Code::unauthorized) {
    response.headers.add("WWW-Authenticate", "Bearer realm=\"kubernetes\"");
  }
  return response;
}

Error method_not_allowed() {
  return {Code::method_not_allowed,
          "the server does not allow this method on the requested resource"};
}

Error not_found_path() {
  return {Code::not_found, "the server could not find the requested resource",
          std::make_shared<ErrorDetails>()};
}

}  // namespace skiff::apiserver
