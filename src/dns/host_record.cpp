#include "skiff/dns/host_record.hpp"

#include "message.hpp"
#include "skiff/linux/netlink.hpp"

namespace skiff::dns {

std::optional<std::string> answer_for_host(std::string_view packet, std::string_view name,
                                           std::string_view address) {
  const auto query = parse_message(packet);
  const auto host = name_from_text(name);
  const auto ip = netlink::IpAddress::parse(address);
  if (!query || !host || !ip || query->response || !same_name(query->question.name, *host)) {
    return std::nullopt;
  }
  Message response;
  response.id = query->id;
  response.response = response.authoritative = response.recursion_available = true;
  response.recursion_desired = query->recursion_desired;
  response.question = query->question;
  if (query->question.type == type::a) {
    constexpr std::uint32_t kSeconds = 300;
    const std::string data(ip->view().begin(), ip->view().end());
    response.answer.push_back({query->question.name, type::a, kClassIn, kSeconds, data});
  }
  return encode(response);
}

}  // namespace skiff::dns
