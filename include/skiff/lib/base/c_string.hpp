// A string that may be passed to a system call or the C library. Strings from the API can contain
// NUL, where a C string ends, so the kernel would get another value than the one that was
// validated:
// "/srv/public/..\0" has no ".." element, but names /srv. Thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/lifetime.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff {

class CString {
 public:
  // Fails with invalid if `text` contains NUL. The message names it as `what`, such as "the path",
  // and omits the text, which may be a secret.
  static Result<CString> from(std::string_view text, std::string_view what) {
    if (text.find('\0') == std::string_view::npos) return CString(text);
    return Error{Code::invalid, std::string(what) + " contains a NUL character"};
  }

  const char* c_str() const noexcept SKIFF_LIFETIMEBOUND { return text_.c_str(); }
  const std::string& str() const noexcept SKIFF_LIFETIMEBOUND { return text_; }

 private:
  explicit CString(std::string_view text) : text_(text) {}

  std::string text_;
};

}  // namespace skiff
