// Parses resolv.conf(5).
#include "skiff/linux/resolv_conf.hpp"

#include <algorithm>
#include <sstream>

#include "skiff/base/files.hpp"
#include "skiff/linux/netlink.hpp"

namespace skiff::sys {
namespace {

constexpr const char* kSystemdResolvConf = "/run/systemd/resolve/resolv.conf";

std::vector<std::string> split_fields(std::string_view line) {
  std::vector<std::string> words;
  std::istringstream in{std::string(line)};
  for (std::string word; in >> word && word[0] != '#' && word[0] != ';';)
    words.push_back(std::move(word));
  return words;
}

// Empty if the file cannot be read.
std::string read_text(const std::string& path) {
  Result<std::string> text = files::read(path);
  return text ? std::move(*text) : "";
}

bool only_loopback(const ResolvConf& conf) {
  return std::all_of(conf.servers.begin(), conf.servers.end(), [](const std::string& server) {
    const auto address = netlink::IpAddress::parse(server);
    return address && address->loopback();
  });
}

}  // namespace

ResolvConf parse_resolv_conf(std::string_view text) {
  ResolvConf conf;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find('\n'), text.size());
    std::vector<std::string> words = split_fields(text.substr(0, end));
    text.remove_prefix(std::min(end + 1, text.size()));
    if (words.size() < 2) continue;
    if (words[0] == "nameserver") {
      if (netlink::IpAddress::parse(words[1].substr(0, words[1].find('%'))))
        conf.servers.push_back(words[1]);
    } else if (words[0] == "search" || words[0] == "domain") {
      conf.searches.assign(words.begin() + 1, words.end());
      for (std::string& domain : conf.searches) {
        if (domain.ends_with('.')) domain.pop_back();
      }
      // systemd-resolved writes "search ." for no domain, which breaks lookups with musl.
      std::erase(conf.searches, "");
    } else if (words[0] == "options") {
      conf.options.insert(conf.options.end(), words.begin() + 1, words.end());
    }
  }
  return conf;
}

ResolvConf read_resolv_conf(const std::string& path) {
  ResolvConf conf = parse_resolv_conf(read_text(path));
  if (!only_loopback(conf)) return conf;
  ResolvConf behind = parse_resolv_conf(read_text(kSystemdResolvConf));
  return behind.servers.empty() ? conf : behind;
}

}  // namespace skiff::sys
