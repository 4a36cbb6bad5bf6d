// Expected failures are values: Result<T> holds a T or an Error.
//
// Errors cross module boundaries, so they carry what a Kubernetes Status needs (API conventions,
// "Response Status Kind"): a code that maps to an HTTP status and reason, one clear sentence, and
// optional structured details. Exceptions are reserved for cancellation and broken invariants.
#pragma once

#include <fmt/format.h>  // IWYU pragma: export

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "skiff/lib/base/lifetime.hpp"

namespace skiff {

// Error codes, corresponding to Kubernetes' StatusReason values.
enum class Code : std::uint8_t {
  bad_request,         // 400 BadRequest: malformed input
  unauthorized,        // 401 Unauthorized
  forbidden,           // 403 Forbidden
  not_found,           // 404 NotFound
  method_not_allowed,  // 405 MethodNotAllowed
  not_acceptable,      // 406 NotAcceptable
  already_exists,      // 409 AlreadyExists
  conflict,            // 409 Conflict: stale resourceVersion or a lost compare-and-swap
  expired,             // 410 Expired: the revision asked for was compacted
  too_large,           // 413 RequestEntityTooLarge
  unsupported_media,   // 415 UnsupportedMediaType
  invalid,             // 422 Invalid: well-formed, but fails validation
  too_many_requests,   // 429 TooManyRequests
  internal,            // 500 InternalError
  unavailable,         // 503 ServiceUnavailable
  timeout,             // 504 Timeout
  canceled,            // cancelled by the caller
};

// One cause of an error: `reason` is a CauseType such as "FieldValueRequired", `field` a JSON path
// such as "spec.containers[0].name".
struct Cause {
  std::string reason;
  std::string message;
  std::string field;
};

// Mirrors Kubernetes' StatusDetails.
struct ErrorDetails {
  std::string group;
  std::string kind;
  std::string name;
  std::string uid;
  int retry_after_seconds = 0;
  std::vector<Cause> causes;
};

// What exactly failed, for callers that must tell errors of one Code apart. Never branch on an
// error's message. The module that reports the error declares the constant:
// `inline constexpr ErrorReason kUnknownFlag{"UnknownFlag"}`. A reason stays in the process; an API
// response carries a Cause instead.
class ErrorReason {
 public:
  constexpr ErrorReason() noexcept = default;
  // `name` has static storage duration.
  constexpr explicit ErrorReason(const char* name) noexcept : name_(name) {}
  // The reason of errno_error(number, ...), such as "ECONNREFUSED".
  static ErrorReason from_errno(int number) noexcept;
  constexpr std::string_view name() const noexcept { return name_; }
  constexpr bool operator==(ErrorReason other) const noexcept { return name() == other.name(); }

 private:
  const char* name_ = "";
};

struct Error {
  Code code = Code::internal;
  std::string message;
  std::shared_ptr<const ErrorDetails> details = nullptr;  // may be null
  ErrorReason reason = ErrorReason();                     // may be unspecified
};

// The part of a Result that does not depend on its value. All code that copies or destroys the
// Error is out of line, because nearly every function has such paths (decision 23).
class ResultBase {
 public:
  bool has_value() const noexcept { return error_ == nullptr; }
  bool has_error() const noexcept { return error_ != nullptr; }
  explicit operator bool() const noexcept { return error_ == nullptr; }
  // An empty Error if there is none.
  const Error& error() const& noexcept SKIFF_LIFETIMEBOUND;
  Error error() const&&;

 protected:
  ResultBase() noexcept = default;
  explicit ResultBase(const Error& error);
  explicit ResultBase(Error&& error);
  ResultBase(const ResultBase& other);
  // A failed Result remains failed after a move, with an empty Error.
  ResultBase(ResultBase&& other) noexcept : error_(other.error_) {
    if (error_) other.error_ = &kEmpty;
  }
  ResultBase& operator=(const ResultBase& other);
  ResultBase& operator=(ResultBase&& other) noexcept;
  ~ResultBase() {
    if (error_) release(error_);
  }

  void assert_value() const noexcept {
    if (error_) abort_without_value();
  }
  void ensure_value(const char* file, int line) const;

 private:
  static void release(const Error* error) noexcept;
  [[noreturn]] void abort_without_value() const noexcept;

  static const Error kEmpty;
  const Error* error_ = nullptr;  // owned, unless it is kEmpty
};

// A subset of std::expected<T, Error>. On a failed Result, `*` and `->` abort, and value() throws
// std::logic_error. Discard a Result with `(void)` and a reason.
template <class T = void>
class [[nodiscard]] Result : public ResultBase {
 public:
  using value_type = T;

  // clang-format off
  Result() requires std::is_default_constructible_v<T> : value_() {}
  Result(const Error& error) : ResultBase(error) {}        // NOLINT
  Result(Error&& error) : ResultBase(std::move(error)) {}  // NOLINT

  template <class U = T>
    requires(!std::is_base_of_v<ResultBase, std::remove_cvref_t<U>> &&
             !std::is_same_v<Error, std::remove_cvref_t<U>> && std::is_constructible_v<T, U>)
  explicit(!std::is_convertible_v<U, T>) Result(U&& value) : value_(std::forward<U>(value)) {}

  template <class U>
    requires(!std::is_same_v<U, T> && std::is_convertible_v<U, T>)
  Result(Result<U> other) : ResultBase(std::move(other)) {  // NOLINT
    if (has_value()) ::new (storage()) T(std::move(*other));  // NOLINT: only the base was moved
  }
  Result(const Result& other) requires std::is_copy_constructible_v<T> : ResultBase(other) {
    if (has_value()) ::new (storage()) T(other.value_);
  }
  // clang-format on
  Result(Result&& other) noexcept(std::is_nothrow_move_constructible_v<T>)
      : ResultBase(static_cast<ResultBase&&>(other)) {
    if (has_value()) ::new (storage()) T(std::move(other.value_));
  }
  Result& operator=(Result other) {
    if (has_value() && other.has_value()) {
      value_ = std::move(other.value_);
    } else if (other.has_value()) {
      ::new (storage()) T(std::move(other.value_));
    } else if (has_value()) {
      value_.~T();
    }
    ResultBase::operator=(std::move(other));
    return *this;
  }
  ~Result() {
    if (has_value()) value_.~T();
  }

  T& operator*() & noexcept SKIFF_LIFETIMEBOUND {
    assert_value();
    return value_;
  }
  const T& operator*() const& noexcept SKIFF_LIFETIMEBOUND {
    assert_value();
    return value_;
  }
  T operator*() && { return std::move(**this); }
  T* operator->() noexcept SKIFF_LIFETIMEBOUND { return &**this; }
  const T* operator->() const noexcept SKIFF_LIFETIMEBOUND { return &**this; }

  T& value(const char* file = __builtin_FILE(), int line = __builtin_LINE()) & SKIFF_LIFETIMEBOUND {
    ensure_value(file, line);
    return value_;
  }
  const T& value(const char* file = __builtin_FILE(),
                 int line = __builtin_LINE()) const& SKIFF_LIFETIMEBOUND {
    ensure_value(file, line);
    return value_;
  }
  T value(const char* file = __builtin_FILE(), int line = __builtin_LINE()) && {
    return std::move(value(file, line));
  }

 private:
  void* storage() noexcept { return &value_; }

  union {
    std::remove_const_t<T> value_;
  };
};

template <>
class [[nodiscard]] Result<void> : public ResultBase {
 public:
  using value_type = void;

  Result() noexcept = default;
  Result(const Error& error) : ResultBase(error) {}        // NOLINT
  Result(Error&& error) : ResultBase(std::move(error)) {}  // NOLINT

  void value(const char* file = __builtin_FILE(), int line = __builtin_LINE()) const {
    ensure_value(file, line);
  }
};

// Errors with the most common codes and no details.
Error bad_request(std::string message);
Error invalid(std::string message);
Error unavailable(std::string message);

// An error with a reason and no details.
Error make_error(Code code, ErrorReason reason, std::string message);

// Whether the error's details have a cause of this CauseType, such as "NamespaceTerminating".
bool has_cause(const Error& error, std::string_view type) noexcept;

// The code's name in lower case, for logs ("not_found").
std::string_view name_of(Code code) noexcept;
// Its HTTP status (404) and its StatusReason ("NotFound").
int http_status(Code code) noexcept;
std::string_view status_reason(Code code) noexcept;
// Their inverses, which return `fallback` if no code matches. 409 is Code::conflict.
Code code_of_status(std::int64_t status, Code fallback) noexcept;
Code code_of_reason(std::string_view reason, Code fallback) noexcept;

// The error with `prefix: ` before its message; keeps everything else.
Error annotate(Error error, std::string_view prefix);
template <class T>
Result<T> annotate(Result<T> result, std::string_view prefix) {
  if (result) return result;
  return annotate(result.error(), prefix);
}

// Success if `result` has a value or failed with `code`, as when deleting what is already gone.
inline Result<void> ignore_error(Code code, const ResultBase& result) {
  return result || result.error().code == code ? Result<void>() : Result<void>(result.error());
}

// An Error from errno: "what: No such file or directory". ENOENT maps to not_found, EEXIST to
// already_exists, EACCES/EPERM to forbidden, ENOSPC/EDQUOT to unavailable, ETIMEDOUT to timeout,
// the rest to internal.
Error errno_error(int number, std::string_view what);

}  // namespace skiff

#define SKIFF_CONCAT2(a, b) a##b
#define SKIFF_CONCAT(a, b) SKIFF_CONCAT2(a, b)

// SKIFF_TRY(auto value, expression): returns the error from the enclosing function, or moves the
// value out. SKIFF_CO_TRY does the same in a coroutine, where the expression may contain co_await.
#define SKIFF_TRY_IMPL(tmp, decl, expr, ret) \
  auto tmp = (expr);                         \
  if (!tmp) ret tmp.error();                 \
  decl = std::move(*tmp)
#define SKIFF_TRY(decl, ...) \
  SKIFF_TRY_IMPL(SKIFF_CONCAT(skiff_try_, __LINE__), decl, (__VA_ARGS__), return )
#define SKIFF_CO_TRY(decl, ...) \
  SKIFF_TRY_IMPL(SKIFF_CONCAT(skiff_try_, __LINE__), decl, (__VA_ARGS__), co_return )

// The same for Result<void>, or where the value is not wanted.
#define SKIFF_CHECK(...) \
  if (auto skiff_check = (__VA_ARGS__); !skiff_check) return skiff_check.error()
#define SKIFF_CO_CHECK(...) \
  if (auto skiff_check = (__VA_ARGS__); !skiff_check) co_return skiff_check.error()

// An invariant that guards stored data or memory safety: aborts, in release builds too.
#define SKIFF_ASSERT(condition, message) \
  ((condition) ? void(0) : ::skiff::assertion_failed(#condition, message, __FILE__, __LINE__))

// An invariant whose violation affects only the current operation: throws std::logic_error, which
// fails one key, pod or request (contain.hpp).
#define SKIFF_ENSURE(condition, message) \
  ((condition) ? void(0) : ::skiff::ensure_failed(message, __FILE__, __LINE__))

namespace skiff {
[[noreturn]] void ensure_failed(const char* message, const char* file, int line);
[[noreturn]] void assertion_failed(const char* condition, const char* message, const char* file,
                                   int line) noexcept;
}  // namespace skiff
