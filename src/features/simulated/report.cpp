#include "report.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "skiff/lib/base/text.hpp"

namespace skiff::simulated {
namespace {

std::string duration_text(Duration d) {
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(d).count();
  if (seconds < 60) return fmt::format("{}s", seconds);
  if (seconds < 3600) return fmt::format("{}m{:02}s", seconds / 60, seconds % 60);
  return fmt::format("{}h{:02}m", seconds / 3600, seconds / 60 % 60);
}

struct Line {
  const char* name;
  const char* color;  // defined by the report's CSS
  std::function<double(const SimSample&)> value;
};

constexpr double kWidth = 760;
constexpr double kHeight = 180;

std::string chart(const SimReport& report, const char* title, const char* unit, double min_top,
                  const std::vector<Line>& lines) {
  double top = min_top;
  for (const SimSample& s : report.samples) {
    for (const Line& line : lines) top = std::max(top, line.value(s));
  }
  const double total = std::max<double>(static_cast<double>(report.scenario.duration.count()), 1);
  const auto x = [&](Duration at) { return static_cast<double>(at.count()) / total * kWidth; };
  std::string out = fmt::format("<figure><figcaption>{}", title);
  for (const Line& line : lines) {
    out += fmt::format(" <span class=\"{}\">{}</span>", line.color, line.name);
  }
  out += fmt::format(
      "</figcaption><svg viewBox=\"-44 -8 {} {}\"><text x=\"-6\" y=\"4\">{:.0f}{}</text>"
      "<text x=\"-6\" y=\"{}\">0</text><path class=\"axis\" d=\"M0 0V{}H{}\"/>",
      kWidth + 52, kHeight + 30, top, unit, kHeight, kHeight, kWidth);
  for (const SimEvent& event : report.scenario.events) {
    if (event.at == Duration::zero()) continue;
    out += fmt::format("<path class=\"event\" d=\"M{:.1f} 0V{}\"><title>{}: {}</title></path>",
                       x(event.at), kHeight, duration_text(event.at), xml_escape(event.text));
  }
  for (const Line& line : lines) {
    std::string path;
    for (const SimSample& s : report.samples) {
      path += fmt::format("{}{:.1f} {:.1f}", path.empty() ? 'M' : 'L', x(s.at),
                          kHeight - line.value(s) / top * kHeight);
    }
    out += fmt::format("<path class=\"line {}\" d=\"{}\"/>", line.color, path);
  }
  constexpr int kMarks = 4;
  for (int i = 1; i <= kMarks; ++i) {
    out += fmt::format("<text x=\"{:.0f}\" y=\"{}\">{}</text>", kWidth * i / kMarks, kHeight + 16,
                       duration_text(report.scenario.duration * i / kMarks));
  }
  return out + "</svg></figure>\n";
}

constexpr std::string_view kStyle = R"(
:root { color-scheme: light dark; --ink: #1d2430; --soft: #8893a5; --paper: #fbfcfd;
  --a: #2f6fed; --b: #e0913a; --c: #d1495b; --d: #4f9d69 }
@media (prefers-color-scheme: dark) {
  :root { --ink: #e6eaf0; --soft: #7d889a; --paper: #14181f;
    --a: #6c9bff; --b: #f0b060; --c: #f07a8a; --d: #7cc795 }
}
body { font: 15px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper);
  max-width: 840px; margin: 48px auto; padding: 0 20px }
h1 { font-size: 22px; margin: 0 }
p { color: var(--soft); margin: 4px 0 28px }
figure { margin: 0 0 32px }
figcaption { font-weight: 600; margin-bottom: 6px }
figcaption span { font-weight: 400; margin-left: 10px }
svg { width: 100% }
text { font-size: 11px; fill: var(--soft); text-anchor: end }
.axis, .line, .event { fill: none }
.axis { stroke: var(--soft); opacity: .5 }
.event { stroke: var(--soft); stroke-dasharray: 2 4 }
.line { stroke-width: 2 }
.a { color: var(--a); stroke: var(--a) }
.b { color: var(--b); stroke: var(--b) }
.c { color: var(--c); stroke: var(--c) }
.d { color: var(--d); stroke: var(--d) }
table { border-collapse: collapse; width: 100% }
td { border-top: 1px solid #8884; padding: 6px 12px 6px 0; vertical-align: top }
)";

std::string headline(const SimReport& r) {
  return fmt::format("{} nodes for {}, simulated in {:.1f} s. Seed {}, outcome {}.",
                     r.scenario.nodes, duration_text(r.scenario.duration), r.seconds,
                     r.scenario.seed, r.checksum);
}

}  // namespace

std::string as_text(const SimReport& report) {
  std::string out = headline(report) + "\n\n";
  out += fmt::format("{:>7} {:>8} {:>9} {:>8} {:>12} {:>10} {:>7} {:>6} {:>5} {:>7}\n", "TIME",
                     "RUNNING", "STARTING", "PENDING", "UNREACHABLE", "SUCCEEDED", "FAILED",
                     "NODES", "CPU", "MEMORY");
  constexpr std::size_t kRows = 12;
  const std::size_t stride = std::max<std::size_t>(report.samples.size() / kRows, 1);
  for (std::size_t i = 0; i < report.samples.size(); ++i) {
    if (i % stride != 0 && i + 1 != report.samples.size()) continue;
    const SimSample& s = report.samples[i];
    out += fmt::format("{:>7} {:>8} {:>9} {:>8} {:>12} {:>10} {:>7} {:>6} {:>4.0f}% {:>6.0f}%\n",
                       duration_text(s.at), s.running, s.starting, s.pending, s.unreachable,
                       s.succeeded, s.failed, s.ready_nodes, s.cpu * 100, s.memory * 100);
  }
  if (!report.scenario.events.empty()) out += "\nScenario events:\n";
  for (const SimEvent& e : report.scenario.events) {
    out += fmt::format("{:>7}  {}\n", duration_text(e.at), e.text);
  }
  if (!report.warnings.empty()) out += "\nWarning events:\n";
  for (const SimWarning& p : report.warnings) {
    out += fmt::format("{:>6}x  {}: {}\n", p.count, p.reason, p.message);
  }
  return out;
}

std::string as_html(const SimReport& report) {
  std::string out =
      "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">"
      "<meta name=\"viewport\" content=\"width=device-width\"><title>" +
      xml_escape(report.name) + "</title><style>" + std::string(kStyle) + "</style>";
  out += "<h1>" + xml_escape(report.name) + "</h1><p>" + xml_escape(headline(report)) + "</p>\n";
  const auto count = [](std::int64_t SimSample::*field) {
    return [field](const SimSample& s) { return static_cast<double>(s.*field); };
  };
  out += chart(report, "Pods", "", 1,
               {{"running", "a", count(&SimSample::running)},
                {"pending", "b", count(&SimSample::pending)},
                {"failed", "c", count(&SimSample::failed)},
                {"succeeded", "d", count(&SimSample::succeeded)}});
  out += chart(report, "Resource requests", "%", 100,
               {{"cpu", "a", [](const SimSample& s) { return s.cpu * 100; }},
                {"memory", "b", [](const SimSample& s) { return s.memory * 100; }}});
  out += chart(report, "Nodes", "", 1, {{"ready", "d", count(&SimSample::ready_nodes)}});
  out += "<table>";
  for (const SimEvent& e : report.scenario.events) {
    out += "<tr><td>" + duration_text(e.at) + "<td>" + xml_escape(e.text);
  }
  for (const SimWarning& p : report.warnings) {
    out += fmt::format("<tr><td>{}&times;<td><b>{}</b> {}", p.count, xml_escape(p.reason),
                       xml_escape(p.message));
  }
  return out + "</table></html>\n";
}

}  // namespace skiff::simulated
