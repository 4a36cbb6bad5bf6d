// String format validation with upstream's messages (apimachinery's util/validation). Each function
// returns the errors found, or none if the text is valid.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::api {

using ErrorMessages = std::vector<std::string>;

ErrorMessages dns1123_label_errors(std::string_view text);
ErrorMessages dns1123_subdomain_errors(std::string_view text);
ErrorMessages wildcard_subdomain_errors(std::string_view text);  // *.example.com
ErrorMessages dns1035_label_errors(std::string_view text);
ErrorMessages port_number_errors(std::int64_t port);
ErrorMessages port_name_errors(std::string_view text);  // RFC 6335 as Kubernetes narrows it
ErrorMessages env_name_errors(std::string_view text);
ErrorMessages config_key_errors(std::string_view text);
ErrorMessages http_header_errors(std::string_view text);
ErrorMessages path_segment_errors(std::string_view text);
ErrorMessages ip_errors(std::string_view text);
ErrorMessages cidr_errors(std::string_view text);
ErrorMessages percent_errors(std::string_view text);
// By the name a schema gives a format ("dns1123label", ...); unknown names accept everything.
ErrorMessages format_errors(std::string_view format, std::string_view text);

enum class AddressFamily : std::uint8_t { none, v4, v6 };
AddressFamily address_family(std::string_view ip) noexcept;

std::string range_text(std::int64_t low,
                       std::int64_t high);  // "must be between 1 and 9, inclusive"

ErrorMessages label_key_errors(std::string_view key);
ErrorMessages label_value_errors(std::string_view value);

}  // namespace skiff::api
