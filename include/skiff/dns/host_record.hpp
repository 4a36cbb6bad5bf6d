// Answers queries for one fixed name, for programs that forward all other queries unparsed.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace skiff::dns {

// Returns the response if `packet` is a query for `name`, whose only record is the IPv4 `address`.
// Pure.
std::optional<std::string> answer_for_host(std::string_view packet, std::string_view name,
                                           std::string_view address);

}  // namespace skiff::dns
