// Status documents (API conventions, "Response Status Kind") back to Errors.
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/views/meta.hpp"

namespace skiff::client {
namespace {

struct Reason {
  std::string_view name;
  Code code;
};

constexpr Reason kReasons[] = {
    {"BadRequest", Code::bad_request},
    {"Unauthorized", Code::unauthorized},
    {"Forbidden", Code::forbidden},
    {"NotFound", Code::not_found},
    {"MethodNotAllowed", Code::method_not_allowed},
    {"NotAcceptable", Code::not_acceptable},
    {"AlreadyExists", Code::already_exists},
    {"Conflict", Code::conflict},
    {"Expired", Code::expired},
    {"Gone", Code::expired},
    {"RequestEntityTooLarge", Code::too_large},
    {"UnsupportedMediaType", Code::unsupported_media},
    {"Invalid", Code::invalid},
    {"TooManyRequests", Code::too_many_requests},
    {"InternalError", Code::internal},
    {"ServiceUnavailable", Code::unavailable},
    {"Timeout", Code::timeout},
    {"ServerTimeout", Code::timeout},
};

Code code_of(int http_status) {
  switch (http_status) {
    case 400:
      return Code::bad_request;
    case 401:
      return Code::unauthorized;
    case 403:
      return Code::forbidden;
    case 404:
      return Code::not_found;
    case 405:
      return Code::method_not_allowed;
    case 406:
      return Code::not_acceptable;
    case 409:
      return Code::conflict;
    case 410:
      return Code::expired;
    case 413:
      return Code::too_large;
    case 415:
      return Code::unsupported_media;
    case 422:
      return Code::invalid;
    case 429:
      return Code::too_many_requests;
    case 502:
    case 503:
      return Code::unavailable;
    case 504:
      return Code::timeout;
    default:
      return Code::internal;
  }
}

}  // namespace

Error error_from_status(const Value& document) {
  const api::metav1::Status status(document);
  Error error{code_of(static_cast<int>(status.code())), status.message()};
  const std::string& reason = status.reason();
  for (const Reason& known : kReasons) {
    if (known.name == reason) error.code = known.code;
  }
  if (error.message.empty()) error.message = reason.empty() ? "the server failed" : reason;
  const api::metav1::StatusDetails given = status.details();
  if (!given.json().is_object()) return error;
  auto details = std::make_shared<ErrorDetails>();
  details->group = given.group();
  details->kind = given.kind();
  details->name = given.name();
  details->uid = given.uid();
  details->retry_after_seconds = static_cast<int>(given.retry_after_seconds());
  for (const auto cause : given.causes()) {
    details->causes.push_back({cause.reason(), cause.message(), cause.field()});
  }
  error.details = std::move(details);
  return error;
}

Error error_from_response(int status, std::string_view body) {
  const auto parsed = api::parse_json(body);
  if (parsed && api::metav1::Status(*parsed).kind() == "Status") return error_from_status(*parsed);
  std::string message = fmt::format("the server returned HTTP status {}", status);
  if (!body.empty()) message += ": " + std::string(body.substr(0, 200));
  return {code_of(status), std::move(message)};
}

}  // namespace skiff::client
