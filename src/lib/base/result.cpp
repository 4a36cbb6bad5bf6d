// Error helpers and assertion failures.
#include "skiff/lib/base/result.hpp"

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <stdexcept>

#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff {
namespace {

struct CodeInfo {
  Code code;
  std::string_view name;
  int status;
  std::string_view reason;
};

// Where codes share a status or a reason, the first is the more general one.
constexpr CodeInfo kCodes[] = {
    {Code::bad_request, "bad_request", 400, "BadRequest"},
    {Code::unauthorized, "unauthorized", 401, "Unauthorized"},
    {Code::forbidden, "forbidden", 403, "Forbidden"},
    {Code::not_found, "not_found", 404, "NotFound"},
    {Code::method_not_allowed, "method_not_allowed", 405, "MethodNotAllowed"},
    {Code::not_acceptable, "not_acceptable", 406, "NotAcceptable"},
    {Code::conflict, "conflict", 409, "Conflict"},
    {Code::already_exists, "already_exists", 409, "AlreadyExists"},
    {Code::expired, "expired", 410, "Expired"},
    {Code::too_large, "too_large", 413, "RequestEntityTooLarge"},
    {Code::unsupported_media, "unsupported_media", 415, "UnsupportedMediaType"},
    {Code::invalid, "invalid", 422, "Invalid"},
    {Code::too_many_requests, "too_many_requests", 429, "TooManyRequests"},
    {Code::internal, "internal", 500, "InternalError"},
    {Code::unavailable, "unavailable", 503, "ServiceUnavailable"},
    {Code::timeout, "timeout", 504, "Timeout"},
    {Code::canceled, "canceled", 500, "InternalError"},
};
static_assert(std::size(kCodes) == static_cast<std::size_t>(Code::canceled) + 1);

template <class T, class Member>
const CodeInfo& find_code(T value, Member member, Code fallback = Code::internal) noexcept {
  const CodeInfo* found = std::ranges::find(kCodes, value, member);
  return found != std::end(kCodes) ? *found : *std::ranges::find(kCodes, fallback, &CodeInfo::code);
}

}  // namespace

const Error ResultBase::kEmpty;

ResultBase::ResultBase(const Error& error) : error_(new Error(error)) {}
ResultBase::ResultBase(Error&& error) : error_(new Error(std::move(error))) {}
ResultBase::ResultBase(const ResultBase& other)
    : error_(other.error_ ? new Error(*other.error_) : nullptr) {}

ResultBase& ResultBase::operator=(const ResultBase& other) {
  if (this != &other) *this = ResultBase(other);
  return *this;
}

ResultBase& ResultBase::operator=(ResultBase&& other) noexcept {
  ResultBase taken(std::move(other));
  std::swap(error_, taken.error_);
  return *this;
}

void ResultBase::release(const Error* error) noexcept {
  if (error != &kEmpty) delete error;
}

const Error& ResultBase::error() const& noexcept { return error_ ? *error_ : kEmpty; }
Error ResultBase::error() const&& { return error(); }

void ResultBase::ensure_value(const char* file, int line) const {
  if (error_) ensure_failed(("value() of a failed Result: " + error_->message).c_str(), file, line);
}

void ResultBase::abort_without_value() const noexcept {
  assertion_failed("has_value()", "a failed Result was dereferenced", __FILE__, __LINE__);
}

std::string_view name_of(Code code) noexcept { return find_code(code, &CodeInfo::code).name; }
int http_status(Code code) noexcept { return find_code(code, &CodeInfo::code).status; }
std::string_view status_reason(Code code) noexcept {
  return find_code(code, &CodeInfo::code).reason;
}

Code code_of_status(std::int64_t status, Code fallback) noexcept {
  return find_code(status, &CodeInfo::status, fallback).code;
}

Code code_of_reason(std::string_view reason, Code fallback) noexcept {
  return find_code(reason, &CodeInfo::reason, fallback).code;
}

ErrorReason ErrorReason::from_errno(int number) noexcept {
  const char* name = ::strerrorname_np(number);
  return name ? ErrorReason(name) : ErrorReason();
}

Error make_error(Code code, ErrorReason reason, std::string message) {
  return {code, std::move(message), nullptr, reason};
}

bool has_cause(const Error& error, std::string_view type) noexcept {
  return error.details && std::ranges::any_of(error.details->causes, [&](const Cause& cause) {
           return cause.reason == type;
         });
}

Error annotate(Error error, std::string_view prefix) {
  error.message = std::string(prefix) + ": " + error.message;
  return error;
}

Error errno_error(int number, std::string_view what) {
  Code code = Code::internal;
  switch (number) {
    case ENOENT:
      code = Code::not_found;
      break;
    case EEXIST:
      code = Code::already_exists;
      break;
    case EACCES:
    case EPERM:
      code = Code::forbidden;
      break;
    case ENOSPC:
    case EDQUOT:
      code = Code::unavailable;
      break;
    case ETIMEDOUT:
      code = Code::timeout;
      break;
    default:
      break;
  }
  char buffer[128];
  const char* text = ::strerror_r(number, buffer, sizeof buffer);
  return make_error(code, ErrorReason::from_errno(number), std::string(what) + ": " + text);
}

void ensure_failed(const char* message, const char* file, int line) {
  throw std::logic_error(fmt::format("{} ({}:{})", message, file, line));
}

void assertion_failed(const char* condition, const char* message, const char* file,
                      int line) noexcept {
  log::flush();
  print_err("skiff: assertion failed: {} ({}) at {}:{}\n", message, condition, file, line);
  abort_with_cause(message);
}

Error bad_request(std::string message) { return {Code::bad_request, std::move(message)}; }
Error invalid(std::string message) { return {Code::invalid, std::move(message)}; }
Error unavailable(std::string message) { return {Code::unavailable, std::move(message)}; }

}  // namespace skiff
