#include "scale_plot.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace skiff::bench {
namespace {

constexpr double kWidth = 300;
constexpr double kHeight = 180;
constexpr double kStep = 360;   // from one panel to the next
constexpr double kLegend = 18;  // the height of one legend line
constexpr const char* kColours[] = {"#2f6fed", "#e0913a", "#4f9d69", "#b0486f", "#777", "#6a4fb3"};

// The next round number: 1, 2 or 5 times a power of ten.
double rounded_up(double value) {
  const double power = std::pow(10.0, std::floor(std::log10(std::max(value, 1.0))));
  for (const double times : {1.0, 2.0, 5.0}) {
    if (value <= times * power) return times * power;
  }
  return 10 * power;
}

std::string text(double x, double y, const char* anchor, const std::string& content) {
  return fmt::format("<text x=\"{:.0f}\" y=\"{:.0f}\" text-anchor=\"{}\">{}</text>\n", x, y, anchor,
                     content);
}

std::string axes(double top) {
  std::string out;
  constexpr int kLines = 4;
  for (int i = 0; i <= kLines; ++i) {
    const double y = kHeight - kHeight * i / kLines;
    out += fmt::format("<path d=\"M0 {:.0f}H{:.0f}\" stroke=\"{}\"/>\n", y, kWidth,
                       i == 0 ? "#889" : "#dde");
    out += text(-6, y + 4, "end", fmt::format("{:.0f}", top * i / kLines));
  }
  return out;
}

std::string draw(const Panel& panel, double top) {
  const auto& some = panel.curves.front().points;
  const double first = std::log(some.front().first);
  const double span = std::max(std::log(some.back().first) - first, 1e-9);
  const auto x = [&](double value) { return (std::log(value) - first) / span * kWidth; };
  std::string out = axes(top);
  for (const auto& [value, unused] : some) {
    out += text(x(value), kHeight + 15, "middle", fmt::format("{:.0f}", value));
  }
  out += text(kWidth / 2, kHeight + 32, "middle", panel.x_title);
  for (std::size_t i = 0; i < panel.curves.size(); ++i) {
    std::string path;
    for (const auto& [at, value] : panel.curves[i].points) {
      path += fmt::format("{}{:.0f} {:.0f}", path.empty() ? 'M' : 'L', x(at),
                          kHeight - value / top * kHeight);
    }
    out += fmt::format("<path d=\"{}\" fill=\"none\" stroke=\"{}\" stroke-width=\"2\"/>\n", path,
                       kColours[i]);
  }
  return out;
}

}  // namespace

std::string plot(const std::string& y_title, const std::vector<Panel>& panels) {
  double top = 1;
  const Panel* legend_panel = &panels.front();  // the panel whose curves the legend names
  for (const Panel& panel : panels) {
    if (panel.curves.size() > legend_panel->curves.size()) legend_panel = &panel;
    for (const Curve& curve : panel.curves) {
      for (const auto& [x, y] : curve.points) top = std::max(top, y);
    }
  }
  top = rounded_up(top);
  const double bottom = kHeight + 50;
  const double height = 40 + bottom + kLegend * static_cast<double>(legend_panel->curves.size());
  const double width = 70 + kStep * static_cast<double>(panels.size());
  std::string out = fmt::format(
      "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"-50 -30 {0:.0f} {1:.0f}\" "
      "font-family=\"sans-serif\" font-size=\"12\" fill=\"#445\">\n"
      "<rect x=\"-50\" y=\"-30\" width=\"{0:.0f}\" height=\"{1:.0f}\" fill=\"#fff\"/>\n",
      width, height);
  out += text(-40, -12, "start", y_title);
  for (std::size_t i = 0; i < panels.size(); ++i) {
    out += fmt::format("<g transform=\"translate({:.0f} 0)\">\n", kStep * static_cast<double>(i));
    out += draw(panels[i], top) + "</g>\n";
  }
  for (std::size_t i = 0; i < legend_panel->curves.size(); ++i) {
    const double y = bottom + kLegend * static_cast<double>(i);
    out += fmt::format("<path d=\"M0 {0:.0f}h20\" stroke=\"{1}\" stroke-width=\"2\"/>\n", y,
                       kColours[i]);
    out += text(26, y + 4, "start", legend_panel->curves[i].name);
  }
  return out + "</svg>\n";
}

}  // namespace skiff::bench
