// What a support bundle keeps of logs, metrics and health checks: the parts of each line that are
// listed as harmless, and what PublicText keeps of the rest.
#pragma once

#include <string>
#include <string_view>

#include "public_text.hpp"

namespace skiff::diagnostics {

// Lines may have a prefix, such as the journal's, or come from other programs.
std::string harmless_log(std::string_view log, const PublicText& text);
// For Prometheus' text format.
std::string harmless_metrics(std::string_view metrics, const PublicText& text);
// For /readyz?verbose and /livez?verbose.
std::string harmless_checks(std::string_view checks, const PublicText& text);

}  // namespace skiff::diagnostics
