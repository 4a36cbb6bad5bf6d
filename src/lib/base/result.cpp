// Error helpers and assertion failures.
#include "skiff/lib/base/result.hpp"

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <stdexcept>

#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff {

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

std::string_view name_of(Code code) noexcept {
  switch (code) {
    case Code::bad_request:
      return "bad_request";
    case Code::unauthorized:
      return "unauthorized";
    case Code::forbidden:
      return "forbidden";
    case Code::not_found:
      return "not_found";
    case Code::method_not_allowed:
      return "method_not_allowed";
    case Code::not_acceptable:
      return "not_acceptable";
    case Code::already_exists:
      return "already_exists";
    case Code::conflict:
      return "conflict";
    case Code::expired:
      return "expired";
    case Code::too_large:
      return "too_large";
    case Code::unsupported_media:
      return "unsupported_media";
    case Code::invalid:
      return "invalid";
    case Code::too_many_requests:
      return "too_many_requests";
    case Code::internal:
      return "internal";
    case Code::unavailable:
      return "unavailable";
    case Code::timeout:
      return "timeout";
    case Code::canceled:
      return "canceled";
  }
  return "internal";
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
  print_err("skiff: assertion failed: {} ({}) at {}:{}\n", message, condition, file, line);
  abort_with_cause(message);
}

Error bad_request(std::string message) { return {Code::bad_request, std::move(message)}; }
Error invalid(std::string message) { return {Code::invalid, std::move(message)}; }
Error unavailable(std::string message) { return {Code::unavailable, std::move(message)}; }

}  // namespace skiff
