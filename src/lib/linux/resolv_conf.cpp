// Parses resolv.conf(5).
#include "skiff/lib/linux/resolv_conf.hpp"

#include <algorithm>
#include <sstream>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::sys {
namespace {

constexpr const char* kSystemdResolvConf = "/run/systemd/resolve/resolv.conf";

std::vector<std::string> split_fields(std::string_view line) {
  std::vector<std::string> fields;
  std::istringstream in{std::string(line)};
  for (std::string word; in >> word && word[0] != '#' && word[0] != ';';)
    fields.push_back(std::move(word));
  return fields;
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
  for (const std::string_view line : split(text, '\n')) {
    const std::vector<std::string> fields = split_fields(line);
    if (fields.size() < 2) continue;
    if (fields[0] == "nameserver") {
      if (netlink::IpAddress::parse(fields[1].substr(0, fields[1].find('%'))))
        conf.servers.push_back(fields[1]);
    } else if (fields[0] == "domain") {
      conf.domain = fields[1];
    } else if (fields[0] == "search") {
      conf.searches.assign(fields.begin() + 1, fields.end());
      for (std::string& domain : conf.searches) {
        if (domain.ends_with('.')) domain.pop_back();
      }
      // systemd-resolved writes "search ." for no domain, which breaks lookups with musl.
      std::erase(conf.searches, "");
    } else if (fields[0] == "options") {
      conf.options.insert(conf.options.end(), fields.begin() + 1, fields.end());
    }
  }
  return conf;
}

ResolvConf read_resolv_conf(const std::string& path) {
  ResolvConf conf = parse_resolv_conf(files::read_or_empty(path));
  if (!only_loopback(conf) || path != "/etc/resolv.conf") return conf;
  ResolvConf resolved = parse_resolv_conf(files::read_or_empty(kSystemdResolvConf));
  return resolved.servers.empty() ? conf : resolved;
}

}  // namespace skiff::sys
