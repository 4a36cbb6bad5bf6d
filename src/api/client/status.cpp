// Status documents (API conventions, "Response Status Kind") back to Errors.
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/views/meta.hpp"

namespace skiff::client {
namespace {

Code code_of(int status) {
  return status == 502 ? Code::unavailable : code_of_status(status, Code::internal);
}

}  // namespace

Error error_from_status(const Value& document) {
  const api::metav1::Status status(document);
  Error error{code_of(static_cast<int>(status.code())), status.message()};
  const auto& reason = status.reason();
  error.code = code_of_reason(reason, error.code);
  if (reason == "Gone") error.code = Code::expired;
  if (reason == "ServerTimeout") error.code = Code::timeout;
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
  if (status == 404 && body.starts_with("404 page not found"))
    return {Code::not_found, "the server could not find the requested resource"};
  std::string message = fmt::format("the server returned HTTP status {}", status);
  if (!body.empty()) message += ": " + std::string(body.substr(0, 200));
  return {code_of(status), std::move(message)};
}

}  // namespace skiff::client
