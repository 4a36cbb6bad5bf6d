#include "errors.hpp"

namespace skiff::kubectl {

std::string error_line(const Error& error) {
  const auto from_server = [&](const char* reason) {
    return std::string("Error from server") + reason + ": " + error.message;
  };
  switch (error.code) {
    case Code::bad_request:
    case Code::unavailable:
      return "error: " + error.message;
    case Code::not_found:
      return from_server(" (NotFound)");
    case Code::already_exists:
      return from_server(" (AlreadyExists)");
    case Code::conflict:
      return from_server(" (Conflict)");
    case Code::forbidden:
      return from_server(" (Forbidden)");
    default:
      return from_server("");
  }
}

}  // namespace skiff::kubectl
