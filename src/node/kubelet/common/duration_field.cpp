#include "common/duration_field.hpp"

#include "skiff/api/schedule.hpp"

namespace skiff::kubelet {

Result<Duration> parse_duration(std::string_view field, std::string_view text) {
  if (auto parsed = api::parse_go_duration(text); parsed && !text.empty() && text[0] != '-')
    return parsed;
  const std::string problem =
      text.empty() ? "a duration is missing"
                   : "\"" + std::string(text) + "\" is not a valid duration, such as 1m30s";
  return Error{Code::bad_request, std::string(field) + ": " + problem};
}

}  // namespace skiff::kubelet
